/**
 * Decides which symlinks of a fetched folder may be created: those that can't lead out of the folder, even if
 * other links in it are created, replaced or removed later.
 */
import { lstat, readlink } from 'node:fs/promises'
import { join } from 'node:path'

export interface FetchedSymlink {
  /** Names from the output folder to the link, the link's own name last. */
  path: readonly string[]
  target: string
}

// Linux follows at most 40 links in a path. With more, the path can't be opened at all.
const HOPS_MAX = 40

/**
 * Returns where a link leads, as names from the output folder. Undefined if that may be outside.
 *
 * ".." is accepted only at the beginning of a target. There it means the folders above the link, which are no
 * links themselves. After another name, its meaning depends on that name, and a second `get --force` could
 * replace this folder by a link. rsync has the same rule.
 */
export function targetInside(
  { path, target }: FetchedSymlink,
  platform: NodeJS.Platform = process.platform,
): string[] | undefined {
  const names = componentsOf(target, platform)
  if (names === undefined) return undefined
  const below = names.findIndex((name) => name !== '..')
  const ups = below === -1 ? names.length : below
  const depth = path.length - 1
  if (ups > depth || names.lastIndexOf('..') >= ups) return undefined
  return [...path.slice(0, depth - ups), ...names.slice(ups)]
}

/**
 * Whether a link stays inside `root`, considering the files that are on the disk. A link that the user created
 * may lead anywhere, and a fetched link must not lead through it.
 */
export async function staysInside(root: string, link: FetchedSymlink): Promise<boolean> {
  let todo = targetInside(link)
  let at: string[] = []
  for (let hops = 0; todo !== undefined && hops <= HOPS_MAX; ) {
    const [name, ...rest] = todo
    if (name === undefined) return true
    at = [...at, name]
    const path = join(root, ...at)
    const stats = await lstat(path).catch(() => undefined)
    if (stats === undefined) return true
    if (stats.isSymbolicLink()) {
      hops++
      const further = targetInside({ path: at, target: await readlink(path) })
      todo = further && [...further, ...rest]
      at = []
    } else {
      todo = rest
    }
  }
  return todo !== undefined
}

/** Splits a relative target into names. Undefined if the target is absolute or not a path. */
function componentsOf(target: string, platform: NodeJS.Platform): string[] | undefined {
  if (target === '' || target.includes('\0')) return undefined
  const path = platform === 'win32' ? target.replaceAll('\\', '/') : target
  if (path.startsWith('/') || (platform === 'win32' && /^[A-Za-z]:/.test(path))) return undefined
  return path.split('/').filter((name) => name !== '' && name !== '.')
}
