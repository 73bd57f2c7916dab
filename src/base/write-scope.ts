/** Which of a person's folders they may change. Pure, and shared by the node, the CLI and the web app. */

import { IGNORE_FILE } from './ignore-file.js'

/** The folder in the root that holds the parts of all unfinished uploads. */
export const UPLOADS_FOLDER = '.s3-uploads'

/** The folders of a person, or of a token, link, device or S3 key. */
export interface Folders {
  /** All folders that may be read, each with everything below it. `/` is the whole drive. */
  readonly paths: readonly string[]
  /** The subset of `paths` that must not be changed. */
  readonly readOnlyPaths?: readonly string[] | undefined
  /** For a token: the read-only folders of its user that lie above its own. They grant no right to read. */
  readonly readOnlyAbove?: readonly string[] | undefined
}

/**
 * Decides which paths a writer may change.
 *
 * Folders can be nested, and the innermost one that contains a path decides. So a writable folder can lie in a
 * read-only one, and a read-only folder in a writable one. The role is not considered here: a reader changes nothing.
 */
export class WriteScope {
  /** Sorted so that each folder comes before those that contain it. */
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

  /** Returns whether the entry at a path may be created or changed. */
  has(path: string): boolean {
    const prefix = pathPrefix(path)
    const innermost = this.#innermostAt(prefix)
    if (!innermost?.isWritable) return false
    if (!this.hasReadOnlyFolders) return true
    // Two kinds of entries affect other folders. The parts of uploads become files anywhere in the drive, and an ignore
    // file decides what every computer syncs below its folder.
    if (prefix.startsWith(`${UPLOADS_FOLDER}/`)) return innermost.path !== '/'
    const names = pathNames(path)
    const isIgnoreFile = names.pop()?.toLowerCase() === IGNORE_FILE
    return !isIgnoreFile || this.readOnlyFolderIn(names.join('/')) === undefined
  }

  /** Returns whether a path is in one of the folders, and the innermost of these is read-only. */
  isReadOnly(path: string): boolean {
    return this.#innermostAt(pathPrefix(path))?.isWritable === false
  }

  #innermostAt(prefix: string) {
    return this.#folders.find((folder) => prefix.startsWith(folder.prefix))
  }

  /** Returns whether a path and everything below it may be changed, as is needed to move or remove a folder. */
  hasTree(path: string): boolean {
    return this.has(path) && this.readOnlyFolderIn(path) === undefined
  }

  /** Returns whether a path is writable, or has a writable folder below it. */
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

/** Returns those of the folders that are not read-only, in their order. */
export function writablePaths({ paths, readOnlyPaths = [] }: Folders): string[] {
  return paths.filter((path) => !readOnlyPaths.includes(path))
}

/** Returns the people who have a folder at or below a path. Their rights don't follow when that path is moved. */
export function peopleWithFolderIn<T extends Folders>(people: readonly T[], path: string): T[] {
  const above = pathPrefix(path)
  return people.filter(({ paths }) => paths.some((own) => pathPrefix(own).startsWith(above)))
}

/** Returns the folder that a new person gets by default, and that holds their own files. */
export function ownFolderOf(userName: string): string {
  return `/${userName}`
}

/**
 * Splits a path into its names as the namespace does, so `//a/` is the same as `/a`. The bucket `s3://a` counts as
 * the folder `/a`.
 */
export function pathNames(path: string): string[] {
  return path
    .replace(/^s3:\/\//, '')
    .split('/')
    .filter((name) => name !== '')
}

/** Returns a text that the prefixes of this path and of all paths below it start with: `a/b/` for `/a/b`. */
export function pathPrefix(path: string): string {
  return [...pathNames(path), ''].join('/')
}
