/**
 * Pure functions that decide which folders a user may modify. Shared by the node, the CLI and the
 * web app.
 */

import { IGNORE_FILE } from './ignore-file.js'

/** Name of the top-level folder that holds the parts of all unfinished uploads. */
export const UPLOADS_FOLDER = '.s3-uploads'

/** The folders that a user, token, link, device or S3 key has access to. */
export interface Folders {
  /** The readable folders, each including everything below it. `/` means the whole drive. */
  readonly paths: readonly string[]
  /** The subset of `paths` that is read-only. */
  readonly readOnlyPaths?: readonly string[] | undefined
  /**
   * For a token, the ancestors of its folders that are read-only for the token's user. They don't
   * grant read access. Not set for anything other than tokens.
   */
  readonly readOnlyAbove?: readonly string[] | undefined
}

/**
 * Decides which paths a user with write access may modify.
 *
 * Folders can be nested, and the innermost folder that contains a path takes precedence. A writable
 * folder can therefore be inside a read-only one, and vice versa. Roles are not checked here; a
 * user with the reader role can't modify anything regardless.
 */
export class WriteScope {
  /** The folders, sorted so that each comes before its ancestors. */
  readonly #folders: readonly { path: string; prefix: string; isWritable: boolean }[]
  readonly hasReadOnlyFolders: boolean

  constructor({ paths, readOnlyPaths = [], readOnlyAbove = [] }: Folders) {
    const readOnly = [...readOnlyPaths, ...readOnlyAbove]
    this.hasReadOnlyFolders = readOnly.length > 0
    this.#folders = [...paths, ...readOnlyAbove]
      .map((path) => ({
        path,
        prefix: pathPrefix(path),
        isWritable: !readOnly.includes(path),
      }))
      .sort((a, b) => b.prefix.length - a.prefix.length || +a.isWritable - +b.isWritable)
  }

  /** Checks whether the entry at `path` may be created or modified. */
  has(path: string): boolean {
    const prefix = pathPrefix(path)
    const innermost = this.#innermostAt(prefix)
    if (!innermost?.isWritable) return false
    if (!this.hasReadOnlyFolders) return true
    // Two kinds of entries affect other folders: upload parts can become files anywhere in the
    // drive, and an ignore file controls what every device syncs below its folder.
    if (prefix.startsWith(`${UPLOADS_FOLDER}/`)) return innermost.path !== '/'
    const names = pathNames(path)
    const isIgnoreFile = names.pop()?.toLowerCase() === IGNORE_FILE
    return !isIgnoreFile || this.readOnlyFolderIn(names.join('/')) === undefined
  }

  /**
   * Checks whether the innermost folder that contains `path` is read-only. Returns false if the
   * path is outside all folders.
   */
  isReadOnly(path: string): boolean {
    return this.#innermostAt(pathPrefix(path))?.isWritable === false
  }

  #innermostAt(prefix: string) {
    return this.#folders.find((folder) => prefix.startsWith(folder.prefix))
  }

  /**
   * Checks whether `path` and everything below it may be modified, which is required to move or
   * delete a folder.
   */
  hasTree(path: string): boolean {
    return this.has(path) && this.readOnlyFolderIn(path) === undefined
  }

  /** Checks whether `path` is writable or has a writable folder below it. */
  leadsTo(path: string): boolean {
    const above = pathPrefix(path)
    const isBelow = ({ prefix }: { prefix: string }) => prefix.startsWith(above)
    return this.has(path) || this.#folders.some((folder) => folder.isWritable && isBelow(folder))
  }

  /** Returns a read-only folder at or below a path, or undefined if there is none. */
  readOnlyFolderIn(path: string): string | undefined {
    const above = pathPrefix(path)
    return this.#folders.find(({ prefix, isWritable }) => !isWritable && prefix.startsWith(above))
      ?.path
  }
}

/** Returns the entries of `paths` that are not read-only, in their original order. */
export function writablePaths({ paths, readOnlyPaths = [] }: Folders): string[] {
  return paths.filter((path) => !readOnlyPaths.includes(path))
}

/** What somebody may do at a path. */
export type PathAccess = 'none' | 'read' | 'write'

/** Returns the innermost of the folders that contains `path`, or undefined if none does. */
export function folderContaining({ paths }: Folders, path: string): string | undefined {
  const prefix = pathPrefix(path)
  return paths
    .filter((own) => prefix.startsWith(pathPrefix(own)))
    .sort((a, b) => pathPrefix(b).length - pathPrefix(a).length)[0]
}

/** Returns the access that folders give to a path, regardless of any role. */
export function accessAt(folders: Folders, path: string): PathAccess {
  const prefix = pathPrefix(path)
  if (!folders.paths.some((own) => prefix.startsWith(pathPrefix(own)))) return 'none'
  return new WriteScope(folders).isReadOnly(path) ? 'read' : 'write'
}

/** Returns the access that folders give to a path, limited by their holder's role. */
export function effectiveAccess(rights: Folders & { role: string }, path: string): PathAccess {
  const access = accessAt(rights, path)
  return access === 'write' && rights.role === 'reader' ? 'read' : access
}

/** Returns a number that is higher for more access. */
export function rankOf(access: PathAccess): number {
  return ['none', 'read', 'write'].indexOf(access)
}

/** Sets the access to one folder. With `inherit`, the folder is removed from the list. */
export interface FolderEdit {
  readonly path: string
  readonly access: 'inherit' | 'read' | 'write'
}

/** Returns the folders after applying edits to them. Folders that no edit names are unchanged. */
export function editedFolders(
  { paths, readOnlyPaths = [] }: Folders,
  edits: readonly FolderEdit[],
): { paths: string[]; readOnlyPaths: string[] } {
  const all = new Map<string, FolderEdit['access']>(
    paths.map((path) => [path, readOnlyPaths.includes(path) ? 'read' : 'write']),
  )
  for (const { path, access } of edits) all.set(path, access)
  const having = (access: string) => [...all.keys()].filter((path) => all.get(path) === access)
  return { paths: [...having('write'), ...having('read')], readOnlyPaths: having('read') }
}

/** A change in what somebody may do in a folder and in the subfolders that inherit from it. */
export interface AccessChange {
  path: string
  before: PathAccess
  after: PathAccess
}

/**
 * Compares two sets of permissions, and returns the folders in which they differ, sorted by path. A
 * folder is omitted if it changes in the same way as its parent.
 */
export function accessChanges(
  before: Folders & { role: string },
  after: Folders & { role: string },
): AccessChange[] {
  const changeAt = (path: string) => ({
    path,
    before: effectiveAccess(before, path),
    after: effectiveAccess(after, path),
  })
  return [...new Set([...before.paths, ...after.paths])]
    .sort()
    .map(changeAt)
    .filter(({ path, before, after }) => {
      const parent = changeAt(pathNames(path).slice(0, -1).join('/'))
      const isInherited = path !== '/' && parent.before === before && parent.after === after
      return before !== after && !isInherited
    })
}

/** Checks whether a change gives more access than before. */
export function isWidening({ before, after }: AccessChange): boolean {
  return rankOf(after) > rankOf(before)
}

/** Returns the path of a user's personal folder, which new users get by default. */
export function ownFolderOf(userName: string): string {
  return `/${userName}`
}

/**
 * Splits a path into its components the same way the namespace does, so `//a/` is equivalent to
 * `/a`. The bucket `s3://a` is treated as the folder `/a`.
 */
export function pathNames(path: string): string[] {
  return path
    .replace(/^s3:\/\//, '')
    .split('/')
    .filter((name) => name !== '')
}

/**
 * Normalizes a path for prefix comparisons, for example `/a/b` to `a/b/`. The result for any path
 * below it starts with the same string.
 */
export function pathPrefix(path: string): string {
  return [...pathNames(path), ''].join('/')
}
