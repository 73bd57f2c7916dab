/** The menu that corrects a guessed encoding, in the preview and in the editor. */
import type { KeyboardEvent } from 'react'
import '../styles/text.css'

/** The encodings that a user can choose if the detected one is wrong. */
const ENCODINGS = [
  'utf-8',
  ...[1250, 1251, 1252, 1253, 1254, 1255, 1256, 1257, 1258, 874].map((page) => `windows-${page}`),
  ...[2, 5, 7, 15].map((part) => `iso-8859-${part}`),
  ...['koi8-r', 'koi8-u', 'ibm866', 'macintosh'],
  ...['shift_jis', 'euc-jp', 'gb18030', 'big5', 'euc-kr'],
]

/** Returns an encoding's name as people write it, such as "UTF-8" or "Windows-1252". */
export function encodingName(encoding: string): string {
  return encoding.toUpperCase().replace('WINDOWS', 'Windows').replace('SHIFT_', 'Shift ')
}

/** Keeps the viewer from closing or switching files on the keys that operate the menu. */
function keepKeys(event: KeyboardEvent): void {
  if (event.key === ' ' || event.key.startsWith('Arrow')) event.stopPropagation()
}

interface EncodingSelectProps {
  encoding: string
  onChange(encoding: string): void
}

/** Shows the current encoding, and offers the common other ones. */
export function EncodingSelect({ encoding, onChange }: EncodingSelectProps) {
  return (
    <select
      className="encoding"
      aria-label="Encoding"
      value={encoding}
      onChange={({ target }) => onChange(target.value)}
      onKeyDown={keepKeys}
    >
      {[...new Set([...ENCODINGS, encoding])].map((each) => (
        <option key={each} value={each}>
          {encodingName(each)}
        </option>
      ))}
    </select>
  )
}
