/**
 * Handles the holders whose paths still refer to names (see `grants.ts`): the command that binds
 * them, and the check that protects them until then.
 */

import {
  type AbortOptions,
  accessAt,
  DpsError,
  type Folders,
  pathNames,
  rankOf,
} from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import { isInScope } from '../namespace/index.js'
import {
  defineCommand,
  type Getter,
  type KeyText,
  PREFIX,
  rangeOf,
  readFeatureLevel,
  requiredLevel,
  textOfKey,
  type View,
} from '../state-machine/index.js'
import { bindHolders, type GrantHolder, movedPath, readGrants, readHolder } from './grants.js'

/** The key prefixes of the records that hold grants. Users come first, as tokens depend on them. */
export const HOLDER_PREFIXES = [PREFIX.users, PREFIX.tokens, PREFIX.s3Keys]

/** Maximum number of holders that one command binds. */
export const BOUND_HOLDERS_MAX = 64

/** Binds the paths of existing users, tokens and S3 keys to their folders. It is idempotent. */
export const bindGrants = defineCommand({
  type: 'bindGrants',
  tag: 147,
  request: wire.BindGrants,
  audit: null,
  apply: (context, { holders }) => {
    bindHolders(context, holders, false)
    return {}
  },
})

/** Checks whether all members of the cluster support bound grants. */
export function canBindGrants(state: Getter): boolean {
  return readFeatureLevel(state) >= requiredLevel({ tag: bindGrants.tag, version: 1 })
}

/** Returns all unbound holders. */
export async function listUnbound(view: View, options?: AbortOptions): Promise<GrantHolder[]> {
  const keys: KeyText[] = []
  for (const prefix of HOLDER_PREFIXES) {
    for await (const rows of view.range(rangeOf(prefix), options)) {
      keys.push(...rows.map(([key]) => textOfKey(key)))
    }
  }
  return keys.flatMap((key) => (readGrants(view, key) ? [] : (readHolder(view, key) ?? [])))
}

/**
 * Checks that moving a folder gives unbound holders no more access than it would give them if
 * their grants followed it. Links are skipped, because they check their folder's id themselves.
 *
 * @throws FAILED_PRECONDITION if the move would widen somebody's access
 */
export function checkMove(unbound: readonly GrantHolder[], from: string, to: string): void {
  if (!unbound.some(({ folders, isLink }) => !isLink && isWidened(folders, from, to))) return
  throw new DpsError(
    'FAILED_PRECONDITION',
    `nothing was changed: at ${to.slice(0, 200)}, somebody would get more access to this folder, because permissions can't move with it until all machines run dps-node 0.4.0 or later`,
    {
      hint: 'change their folders with user set first, or see which machines need an update: dps-node cluster status',
    },
  )
}

function isWidened(folders: Folders, from: string, to: string): boolean {
  const inside = (folder: string) => folders.paths.filter((path) => isInScope([folder], path))
  const rankAt = (path: string) => rankOf(accessAt(folders, path))
  const own = inside(from)
  const inherited = rankAt(`/${pathNames(to).slice(0, -1).join('/')}`)
  return [from, ...own, ...inside(to).map((path) => movedPath(path, to, from))].some((path) => {
    const allowed = Math.max(rankAt(path), isInScope(own, path) ? 0 : inherited)
    return rankAt(movedPath(path, from, to)) > allowed
  })
}
