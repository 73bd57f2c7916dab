/**
 * Path-based access to the calling user's starred entries. The replicated state stores stars by
 * entry ID, so they follow moves.
 */
import { DpsError, yieldEvery } from '../../base/index.js'
import {
  checkStarsFit,
  currentPathOf,
  entryIn,
  isInScope,
  pathAt,
  personOf,
  placeOf,
  plainPath,
  readStars,
  readUser,
  type Scope,
  type ScopeOptions,
  type Star,
  type StateClient,
  starsFit,
  statEntry,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { pathInfo } from './paths.js'
import type { PathInfo } from './types.js'

/**
 * Number of paths to look up before yielding to the event loop. A deeply nested path takes many
 * reads.
 */
const PATHS_PER_TURN = 32

/**
 * Lists and changes the entries that the caller has starred as favorites. A star follows its entry
 * when the entry is moved.
 */
export class Stars {
  readonly #metadata: StateClient

  constructor(metadata: StateClient) {
    this.#metadata = metadata
  }

  /**
   * Lists the caller's starred entries in pages. Entries that were removed or have left the scope
   * are omitted, but keep their stars if they come back.
   */
  async *list({ scope, ...call }: CallOptions & ScopeOptions = {}): AsyncGenerator<PathInfo[]> {
    const view = await this.#metadata.read(call)
    const { stars, folders } = starsOf(view, call)
    const seen = new Set<string>()
    const page: PathInfo[] = []
    for await (const star of inTurns(stars, call)) {
      const path = pathOf(view, star, folders)
      if (path === undefined || !isInScope(scope, path) || seen.has(path)) continue
      seen.add(path)
      page.push(pathInfo(view, path, statEntry(view, placeOf(path)), scope))
      if (page.length === PATHS_PER_TURN) yield page.splice(0)
    }
    if (page.length > 0) yield page
  }

  /**
   * Stars or unstars the given paths atomically.
   *
   * @throws NOT_FOUND if a path to be starred does not exist, INVALID_ARGUMENT if it is the root,
   *   RESOURCE_EXHAUSTED if the user would have too many stars
   */
  async set(paths: readonly string[], isStarred: boolean, call: CallOptions = {}): Promise<void> {
    const view = await this.#metadata.read(call)
    const { stars, folders } = starsOf(view, call)
    const wanted = new Set(paths.map(plainPath))
    const added: Star[] = []
    if (isStarred)
      for await (const path of inTurns([...wanted], call)) added.push(starAt(view, path))
    checkStarsFit(added)
    // The user cannot remove stars that are not listed, so evict those when the limit is reached.
    const isFull = !starsFit([...stars, ...added])
    const removed: number[] = []
    for await (const star of inTurns(stars, call)) {
      const path = pathOf(view, star, folders)
      if (path === undefined ? isFull : wanted.has(path)) removed.push(star.id)
    }
    await this.#metadata.execute({ type: 'setStars', added, removed }, call)
  }
}

/**
 * Returns the calling user's stars and the folders that the user can access. The token that the
 * user is calling with may cover fewer folders.
 */
function starsOf(view: View, { caller }: CallOptions) {
  const person = personOf(view, caller)
  return {
    stars: person === undefined ? [] : readStars(view, person),
    folders: person ? readUser(view, person)?.paths : undefined,
  }
}

function starAt(view: View, path: string): Star {
  const place = placeOf(path)
  if (place.names.length === 0)
    throw new DpsError('INVALID_ARGUMENT', "the root folder can't be starred")
  const { id, kind, name } = statEntry(view, place)
  const folder = statEntry(view, { ...place, names: place.names.slice(0, -1) })
  return { id, isDirectory: kind === 'directory', directoryId: folder.id, name }
}

/**
 * Returns the current path of a starred entry, or undefined if the entry is no longer within
 * `folders`.
 */
function pathOf(view: View, star: Star, folders: Scope | undefined): string | undefined {
  const { id, isDirectory, directoryId, name } = star
  const inside = (path: string | undefined) => (path && isInScope(folders, path) ? path : undefined)
  const own = inside(
    currentPathOf(view, { id, name, kind: isDirectory ? 'directory' : 'file' }, directoryId),
  )
  if (own !== undefined || isDirectory) return own
  // Fall back to the name, because many editors save by renaming a new file over the old one, which
  // changes the ID.
  if (entryIn(view, directoryId, name)?.kind !== 'file') return undefined
  return inside(pathAt(view, { directoryId, names: [name] }))
}

async function* inTurns<T>(items: readonly T[], { signal }: CallOptions): AsyncGenerator<T> {
  const turn = yieldEvery(PATHS_PER_TURN)
  for (const item of items) {
    await turn()
    signal?.throwIfAborted()
    yield item
  }
}
