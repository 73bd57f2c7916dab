/** The folder tree in the sidebar. */
import { useEffect, useMemo } from 'react'
import { folderStore, readFolder } from '../state/folders'
import { addressOf } from '../state/place'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'
import { DropLink } from './drop-link'
import { byName } from './sorting'

/** Maximum number of folders shown per level. A longer list would be too hard to scan. */
const SHOWN_MAX = 200

/** Shows the top-level folders, expanded along the path to the current folder, `place`. */
export function FolderTree({ place }: { place: string }) {
  const { entries } = useStore(folderStore('/'))
  if (!entries.some(({ kind }) => kind === 'directory')) return <div className="tree" />
  return (
    <div className="tree">
      <h2 id="folders">Folders</h2>
      <ul className="nav" aria-labelledby="folders">
        <Below folder="/" place={place} depth={0} />
      </ul>
    </div>
  )
}

function Below({ folder, place, depth }: { folder: string; place: string; depth: number }) {
  const { entries } = useStore(folderStore(folder))
  useEffect(() => {
    if (!folderStore(folder).value.isComplete) void readFolder(folder)
  }, [folder])
  const folders = useMemo(() => {
    const all = entries.filter(({ kind }) => kind === 'directory').sort(byName)
    return all.slice(0, SHOWN_MAX)
  }, [entries])
  return folders.map(({ path, name }) => {
    const isOpen = `${place}/`.startsWith(`${path}/`)
    return (
      <li key={path}>
        <DropLink
          folder={path}
          className={`d${Math.min(depth, 4)}`}
          href={addressOf(path)}
          aria-current={path === place ? 'page' : undefined}
          title={name}
        >
          <Icon name="tree" small />
          <span className="cut">{name}</span>
        </DropLink>
        {isOpen && (
          <ul>
            <Below folder={path} place={place} depth={depth + 1} />
          </ul>
        )}
      </li>
    )
  })
}
