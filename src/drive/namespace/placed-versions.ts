/**
 * Assigns each past version the path under which users will look for it, which is the current path
 * of its file.
 */
import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import {
  type CallerOptions,
  endOf,
  FileTrail,
  type NumberedVersion,
  pastAccess,
  pastVersions,
  pathAt,
  placeOf,
  plainPath,
  type View,
  versionsAround,
} from '../../metadata/index.js'

/** Maximum number of versions listed for one path. */
const LISTED_MAX = 1000

export interface PathRights extends CallerOptions {
  /**
   * Checks whether the caller may access a path. A file or folder that is moved into the caller's
   * folders does not reveal the versions from its previous location. If a file is moved out, the
   * caller keeps access to its earlier versions. If a folder is moved out, the caller loses that
   * access. The path that a version had when it ended is checked against the `caller`'s folders of
   * that time.
   *
   * @default true
   */
  mayUse?: ((path: string) => boolean) | undefined
}

export interface PlacedVersion {
  version: NumberedVersion
  /** The current path of the version's file, or its last path if the file was removed. */
  path: string
  /** The version's original name, joined to the current path of the folder that it was in. */
  ownPath: string
  /** Whether the file that this version belongs to still exists. */
  exists: boolean
}

/**
 * Returns a function that resolves the paths of past versions, which must be passed to it newest
 * first. The function returns an empty array for a version that the caller must not see.
 */
function placing(view: View, { mayUse = () => true, caller }: PathRights) {
  const couldUse = caller === undefined ? mayUse : pastAccess(view, caller)
  const trail = new FileTrail(view)
  const pathOf = ({
    directoryId,
    name,
    path,
  }: Pick<NumberedVersion, 'directoryId' | 'name' | 'path'>) =>
    pathAt(view, { directoryId, names: [name] }) ?? path
  return (version: NumberedVersion): PlacedVersion[] => {
    const owner = trail.ownerOf(version)
    const ownPath = pathOf(version)
    if (!mayUse(ownPath || '/') || !couldUse(version.path || '/', endOf(version))) return []
    const hasMoved = owner.directoryId !== version.directoryId || owner.name !== version.name
    const path = hasMoved ? pathOf(owner) : ownPath
    return [
      {
        version,
        path: path !== '' && mayUse(path) ? path : ownPath,
        ownPath,
        exists: owner.exists,
      },
    ]
  }
}

/**
 * Yields all past versions with their paths, in pages and newest first. Includes versions that are
 * retained only for the history.
 */
export async function* placedVersions(
  view: View,
  { signal, ...rights }: AbortOptions & PathRights,
): AsyncGenerator<PlacedVersion[]> {
  const place = placing(view, rights)
  for await (const page of pastVersions(view, { signal, newestFirst: true }))
    yield page.flatMap(place)
}

/**
 * Returns the past versions of a path, newest first. The versions of a removed file can also be
 * found under their former names and, if their folder no longer exists, under their former paths.
 */
export async function versionsOfPath(
  view: View,
  path: string,
  { signal, ...rights }: AbortOptions & PathRights,
): Promise<PlacedVersion[]> {
  const wanted = plainPath(path)
  const isWanted = ({ version, path, ownPath, exists }: PlacedVersion) =>
    !version.isHistoryOnly && (path === wanted || (!exists && ownPath === wanted))
  try {
    const around = await versionsAround(view, placeOf(path), { signal, limit: LISTED_MAX })
    return around.flatMap(placing(view, rights)).filter(isWanted).slice(0, LISTED_MAX)
  } catch (error) {
    if (!(error instanceof DpsError && error.code === 'NOT_FOUND')) throw error
  }
  const found: PlacedVersion[] = []
  for await (const page of placedVersions(view, { signal, ...rights })) {
    for (const placed of page) {
      const { version } = placed
      if (version.isHistoryOnly) continue
      if (isWanted(placed) || version.path === wanted) found.push(placed)
      const isAbove = version.entry.kind === 'directory' && wanted.startsWith(`${placed.path}/`)
      if (isAbove && found.length === 0) throw inRemovedFolder(wanted, placed.path)
      if (found.length === LISTED_MAX) return found
    }
  }
  return found
}

function inRemovedFolder(path: string, folder: string): DpsError {
  return new DpsError('NOT_FOUND', `${path} was in ${folder}, which was removed`, {
    hint: `restore the folder: dps-node restore ${shellWord(folder)}`,
  })
}
