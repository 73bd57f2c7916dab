/** Tells the user where one of Nextcloud's apps can store files. */
import { type Folders, writablePaths } from '../../../src/base/write-scope'

/**
 * Names the folders to choose in the app. The app shows the whole drive, so a limited user can't
 * write at the top of its folder. Renders nothing for an app that can.
 */
export function AppFolders({ rights }: { rights: Folders & { readOnly: boolean } }) {
  const folders = rights.readOnly ? [] : writablePaths(rights)
  if (folders.includes('/')) return null
  if (folders.length === 0)
    return <p className="note">The app can view files, but it can’t upload or change them.</p>
  const which = folders.length === 1 ? 'that folder' : 'one of these folders'
  return (
    <p className="note">
      <span>
        The app can add files only in <b>{folders.join(', ')}</b>. On a computer, save your files in{' '}
        {which}, because files at the top of the sync folder are not uploaded. On a phone, choose{' '}
        {which} for “Auto upload”.
      </span>
    </p>
  )
}
