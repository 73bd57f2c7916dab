/** Banners that guide a user who has no write access to the current folder. */
import { makeFolder, namesOf, statPath } from '../api/drive'
import type { ApiError } from '../api/rpc'
import { nameOf, report } from '../state/actions'
import { folderStore, readFolder } from '../state/folders'
import { mayChange, mayChangeAnything, mayUse, person } from '../state/person'
import { addressOf } from '../state/place'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'

async function isFolder(path: string, signal: AbortSignal): Promise<boolean> {
  try {
    return (await statPath(path, { signal })).entry.kind === 'directory'
  } catch (error) {
    if (['not_found', 'failed_precondition'].includes((error as ApiError).code)) return false
    throw error
  }
}

/**
 * Links to the folders that the user can add files to, and warns about any assigned folders that no
 * longer exist.
 */
export function OwnFolders({ folder }: { folder: string }) {
  const top = useStore(folderStore('/'))
  const who = useStore(person)
  const isReadOnly = mayUse(who, folder)
  const isBucket = (path: string) =>
    top.buckets?.some(({ name }) => name === `s3://${namesOf(path)[0]}`)
  const { value: folders = [] } = useQuery(
    (signal) =>
      Promise.all(who.paths.map(async (path) => ({ path, isThere: await isFolder(path, signal) }))),
    [...who.paths, ...top.entries.map(({ version }) => version)].join(),
  )
  const writable = folders.filter(({ path, isThere }) => isThere && mayChange(who, path))
  const gone = folders.filter(({ path, isThere }) => !isThere && !isBucket(path))
  const create = (path: string) =>
    makeFolder(path, { parents: true }).then(() => readFolder('/'), report)
  return (
    <>
      {top.isComplete &&
        !isReadOnly &&
        gone.map(({ path }) => (
          <div key={path} className="note warn own-folders" role="status">
            <Icon name="alert" small />
            <p className="grow">
              <b>Your folder “{nameOf(path)}” no longer exists.</b>{' '}
              {mayChangeAnything(who) ? (
                <>
                  If it was deleted, check the{' '}
                  <a className="link" href="#trash">
                    trash
                  </a>
                  . Otherwise, ask an administrator.
                </>
              ) : (
                'Ask an administrator.'
              )}
            </p>
            {mayChange(who, path) && (
              <button type="button" className="btn tiny line" onClick={() => create(path)}>
                Create it again
              </button>
            )}
          </div>
        ))}
      {who.paths.length === 0 && (
        <p className="note warn own-folders" role="status">
          You have no folders, because yours were deleted. Ask an administrator to restore them or
          to share another one with you.
        </p>
      )}
      {isReadOnly && writable.length === 0 && (
        <p className="note own-folders">This folder is read-only for you.</p>
      )}
      {writable.length > 0 && (
        <p className="note own-folders">
          <span>
            {isReadOnly && 'This folder is read-only for you. '}
            To add files, open{' '}
            {writable.map(({ path }, at) => (
              <span key={path}>
                {at > 0 && ' or '}
                <a className="link" href={addressOf(path)}>
                  {path}
                </a>
              </span>
            ))}
            .
          </span>
        </p>
      )}
    </>
  )
}
