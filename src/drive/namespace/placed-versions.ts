/** Gives past versions the paths under which people find them: those that their files have today. */
import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import {
  FileTrail,
  type NumberedVersion,
  pastVersions,
  pathAt,
  placeOf,
  plainPath,
  type View,
  versionsAround,
} from '../../metadata/index.js'

/** The most versions of one path that are listed. */
const LISTED_MAX = 1000

export interface PathRights {
  /**
   * Whether the caller may use a path. A file or folder that is moved to the caller doesn't reveal its versions from
   * elsewhere. A file that is moved away leaves the caller its versions, a folder takes them along. @default true
   */
  mayUse?: ((path: string) => boolean) | undefined
}

export interface PlacedVersion {
  version: NumberedVersion
  /** The path that its file has now, or had last. */
  path: string
  /** Its own name, in its own folder wherever that is now. */
  ownPath: string
  /** Whether its file still exists. */
  exists: boolean
}

/** Returns a function that places versions. Pass it the newest first. It leaves out those that the caller must not see. */
function placing(view: View, mayUse: PathRights['mayUse'] = () => true) {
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
    if (!mayUse(ownPath || '/') || !mayUse(version.path || '/')) return []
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

/** All past versions in pages, the newest first. Includes those that only the history keeps. */
export async function* placedVersions(
  view: View,
  { mayUse, ...abort }: AbortOptions & PathRights,
): AsyncGenerator<PlacedVersion[]> {
  const place = placing(view, mayUse)
  for await (const page of pastVersions(view, { ...abort, newestFirst: true }))
    yield page.flatMap(place)
}

/**
 * The past versions of a path, the newest first. Those of a removed file are also found under the names that they had, and
 * under their former paths if the folder doesn't exist any more.
 */
export async function versionsOfPath(
  view: View,
  path: string,
  { mayUse, ...abort }: AbortOptions & PathRights,
): Promise<PlacedVersion[]> {
  const wanted = plainPath(path)
  const isWanted = ({ version, path, ownPath, exists }: PlacedVersion) =>
    !version.isHistoryOnly && (path === wanted || (!exists && ownPath === wanted))
  try {
    const around = await versionsAround(view, placeOf(path), { ...abort, limit: LISTED_MAX })
    return around.flatMap(placing(view, mayUse)).filter(isWanted).slice(0, LISTED_MAX)
  } catch (error) {
    if (!(error instanceof DpsError && error.code === 'NOT_FOUND')) throw error
  }
  const found: PlacedVersion[] = []
  for await (const page of placedVersions(view, { ...abort, mayUse })) {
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
    hint: `bring the folder back: dps-node restore ${shellWord(folder)}`,
  })
}
