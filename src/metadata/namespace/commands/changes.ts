/** Derives change feed events from the entries that a command has modified. Pure. */

import type { Change } from '../../state-machine/index.js'
import { pathOfNames } from '../bucket-names.js'
import { DETACHED } from '../records.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'
import type { NamespaceTransaction } from './transaction.js'

/**
 * Maximum total length of the paths that one command's changes hold as strings. The others are
 * built on each access, because a path can have half a million characters.
 */
const HELD_CHARS_MAX = 2 ** 20

/** A folder's path as a linked list, which shares its ancestors with other paths. */
interface LinkedPath {
  readonly parent: LinkedPath | undefined
  readonly name: string
}

const ROOT: LinkedPath = { parent: undefined, name: '' }

/**
 * Returns the change feed events for a command: the paths that it added, changed, moved or removed.
 */
export function changesOf(tx: NamespaceTransaction): Change[] {
  const { version, move } = tx
  const folderAt = folderPaths(tx)
  const changes: Change[] = []
  let heldChars = 0
  const add = (kind: Change['kind'], folder: LinkedPath, name?: string) => {
    if (heldChars >= HELD_CHARS_MAX) return changes.push(lazyChange(kind, version, folder, name))
    const path = textOf(folder, name)
    heldChars += path.length
    return changes.push({ kind, path, version })
  }
  if (move !== undefined) {
    const from = textOf(folderAt(move.from.directoryId)!, move.from.name)
    // When a conflict is resolved, the same command also removes the other copies.
    for (const { directoryId, name, kind } of tx.changedEntries()) {
      const isSource = directoryId === move.from.directoryId && name === move.from.name
      if (kind === 'removed' && !isSource) add(kind, folderAt(directoryId)!, name)
    }
    const to = textOf(folderAt(move.to.directoryId)!, move.to.name)
    return [...changes, { kind: 'moved', path: to, from, version }]
  }
  for (const id of tx.changedDirectories()) add('changed', folderAt(id)!)
  for (const { directoryId, name, kind } of tx.changedEntries()) {
    const folder = folderAt(directoryId)
    // The removal of the folder was already reported as a separate change.
    if (folder !== undefined) add(kind, folder, name)
  }
  return changes
}

/**
 * Returns a function that gives a folder's path, or undefined if the folder or one of its ancestors
 * was removed. It reads each folder only once.
 */
function folderPaths(tx: NamespaceTransaction): (id: DirectoryId) => LinkedPath | undefined {
  const known = new Map<DirectoryId, LinkedPath | undefined>([
    [ROOT_DIRECTORY, ROOT],
    [DETACHED, undefined],
  ])
  return (id) => {
    const below: { id: DirectoryId; name: string }[] = []
    let at = id
    while (!known.has(at)) {
      const { name = '', parentId = DETACHED } = tx.directory(at) ?? {}
      below.push({ id: at, name })
      at = parentId
    }
    let path = known.get(at)
    for (const { id, name } of below.reverse()) {
      path &&= { parent: path, name }
      known.set(id, path)
    }
    return path
  }
}

/** Returns the path of a folder, or of its entry with this name. */
function textOf(folder: LinkedPath, name?: string): string {
  const names: string[] = []
  for (let at = folder; at.parent !== undefined; at = at.parent) names.push(at.name)
  const path = pathOfNames(names.reverse())
  if (name === undefined) return path
  return path === '/' ? `/${name}` : `${path}/${name}`
}

function lazyChange(
  kind: Change['kind'],
  version: number,
  folder: LinkedPath,
  name: string | undefined,
): Change {
  return {
    kind,
    get path() {
      return textOf(folder, name)
    },
    version,
  }
}
