/** Form fields shared by the dialogs that add a device. */
import { listUsers } from '../api/people'
import { displayNameOf, person, useIsAdmin } from '../state/person'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { foldersIn } from '../ui/folder-list'

/** The choice of an admin's own device. It is not a valid user name. */
const ME = '/'

/** Renders the fields for a new device's name, owner and permissions. */
export function DeviceFields({ name = '' }: { name?: string }) {
  const own = useStore(person)
  const isAdmin = useIsAdmin()
  const users = useQuery(async (signal) => (isAdmin ? listUsers({ signal }) : []), '').value ?? []
  const others = users.filter(({ name }) => name !== own.user)
  return (
    <>
      <label>
        <span className="caption">Name: letters, digits and . _ -</span>
        <input
          name="name"
          defaultValue={name}
          placeholder="Defaults to its host name"
          autoCapitalize="none"
          pattern="[A-Za-z0-9][\w.\-]{0,62}"
        />
      </label>
      {others.length > 0 && (
        <label>
          <span className="caption">Belongs to</span>
          <select name="user" defaultValue="" required>
            <option value="" disabled>
              Choose a person
            </option>
            <option value={ME}>Me (can access everyone’s folders)</option>
            {others.map((user) => (
              <option key={user.name} value={user.name}>
                {displayNameOf(user)}
              </option>
            ))}
          </select>
        </label>
      )}
      <label>
        <span className="caption">Limit to these folders (comma-separated)</span>
        <input name="folders" placeholder="All folders the user can access" />
      </label>
      <label className="choice">
        <input type="checkbox" name="showPast" />
        If limited, also show earlier versions and deleted files
      </label>
      {own.role !== 'reader' && (
        <label className="choice">
          <input type="checkbox" name="readOnly" />
          Viewer (can’t change files)
        </label>
      )}
    </>
  )
}

/** Reads the new device's settings from a form that contains {@link DeviceFields}. */
export function readDeviceFields(form: HTMLFormElement) {
  const fields = new FormData(form)
  const text = (name: string) => `${fields.get(name) ?? ''}`.trim()
  const isOwn = text('user') === ME
  const allFolders = isOwn ? ['/'] : []
  return {
    name: text('name'),
    user: isOwn ? '' : text('user'),
    paths: text('folders') === '' ? allFolders : foldersIn(text('folders')),
    readOnly: fields.has('readOnly'),
    showPast: fields.has('showPast'),
  }
}
