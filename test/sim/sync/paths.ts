/** Paths in the simulated folders. */

const NAMES = new Map<string, readonly string[]>([['', []]])

/** Cached, because splitting paths took a twentieth of each run. */
export function namesOf(path: string): readonly string[] {
  let names = NAMES.get(path)
  if (names === undefined) {
    if (NAMES.size > 20_000) NAMES.clear()
    names = path === '' ? [] : path.split('/')
    NAMES.set(path, names)
  }
  return names
}

export function split(path: string): [above: string, name: string] {
  const slash = path.lastIndexOf('/')
  return [slash < 0 ? '' : path.slice(0, slash), path.slice(slash + 1)]
}

export function isAtOrBelow(path: string, folder: string): boolean {
  return path.startsWith(folder) && (path.length === folder.length || path[folder.length] === '/')
}
