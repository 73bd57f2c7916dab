/** The form fields for a new person's name and login. */

export interface Names {
  /** The name as typed, such as "Zoë". */
  displayName: string
  /** The login, such as `zoe`. */
  name: string
}

export const NO_NAMES: Names = { displayName: '', name: '' }

/** Latin letters that Unicode doesn't decompose into a base letter and an accent. */
const SPELLINGS: Record<string, string> = {
  ß: 'ss',
  æ: 'ae',
  œ: 'oe',
  ø: 'o',
  ł: 'l',
  đ: 'd',
  ð: 'd',
  þ: 'th',
  ı: 'i',
}

/** Suggests a login for a name: "Zoë Müller" becomes `zoe-muller`. The result may be empty. */
function loginFor(displayName: string): string {
  const letters = [...displayName.toLowerCase().normalize('NFKD')]
  return letters
    .map((letter) => SPELLINGS[letter] ?? letter)
    .join('')
    .replace(/[^\w.@+\- ]/g, '')
    .replace(/^[^a-z0-9]+| +$/g, '')
    .replace(/ +/g, '-')
}

/** Renders the two fields. The login follows the name until it is edited by hand. */
export function NameFields({ names, onChange }: { names: Names; onChange(names: Names): void }) {
  const isSuggested = names.name === loginFor(names.displayName)
  return (
    <>
      <label>
        <span className="caption">Name</span>
        <input
          value={names.displayName}
          onChange={({ target: { value } }) =>
            onChange({ displayName: value, name: isSuggested ? loginFor(value) : names.name })
          }
          placeholder="Zoë"
          autoComplete="off"
          maxLength={64}
          required
        />
      </label>
      <label>
        <span className="caption">Login</span>
        <input
          value={names.name}
          onChange={({ target }) => onChange({ ...names, name: target.value.trim().toLowerCase() })}
          placeholder="zoe"
          autoCapitalize="none"
          autoComplete="off"
          maxLength={64}
          pattern="[a-z0-9][\w.@+\-]*"
          title="Use the letters a to z, digits and . _ @ + -, without spaces"
          required
        />
      </label>
    </>
  )
}
