/**
 * Decides which symlinks in a downloaded folder are safe to create. A link is safe if it cannot
 * point outside the folder, even if other links in the folder are later created, replaced or
 * removed.
 */
import { lstat, readlink } from 'node:fs/promises'
import { join } from 'node:path'

export interface FetchedSymlink {
  /** Path components from the output folder to the link, ending with the link's own name. */
  path: readonly string[]
  target: string
}

// Linux follows at most 40 links in a path. A path with more cannot be opened at all.
const HOPS_MAX = 40

/**
 * Returns a link's target as path components relative to the output folder, or undefined if the
 * target may be outside that folder.
 *
 * ".." is accepted only at the start of a target, where it refers to the link's parent folders,
 * which are not links themselves. After another name, its meaning depends on that name, and a
 * second `get --force` could replace that folder with a link. rsync applies the same rule.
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
 * Checks whether a link resolves to a path inside `root`, taking existing symlinks on disk into
 * account. A link that the user created may point anywhere, so a downloaded link must not escape
 * through it.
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

/**
 * Splits a relative link target into path components. Returns undefined if the target is absolute
 * or is not a valid path.
 */
function componentsOf(target: string, platform: NodeJS.Platform): string[] | undefined {
  if (target === '' || target.includes('\0')) return undefined
  const path = platform === 'win32' ? target.replaceAll('\\', '/') : target
  if (path.startsWith('/') || (platform === 'win32' && /^[A-Za-z]:/.test(path))) return undefined
  return path.split('/').filter((name) => name !== '' && name !== '.')
}
