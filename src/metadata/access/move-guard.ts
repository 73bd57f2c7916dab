/** Refuses moves that would widen access because some permissions can't follow their folders yet. */

import { type AbortOptions, DpsError } from '../../base/index.js'
import type { Metadata } from '../client/index.js'
import type { Command } from '../commands/index.js'
import { type Place, pastVersionOf, pathAt, statEntry } from '../namespace/index.js'
import type { View } from '../state-machine/index.js'
import { canBindGrants, checkMove, HOLDER_PREFIXES, listUnbound } from '../users/index.js'

/**
 * Checks commands that move folders before this node proposes them. The state machine can't do
 * this, because members that run 0.3.0 must apply the command in the same way. The check does
 * nothing once the leader has bound all grants.
 */
export class MoveGuard {
  readonly #metadata: Pick<Metadata, 'read'>
  /** Counts the changes of users, tokens and S3 keys. */
  #changes = 0
  /** The value of `#changes` at which all holders were known to be bound. */
  #boundAt = -1

  constructor(metadata: Pick<Metadata, 'read' | 'onApplied'>) {
    this.#metadata = metadata
    metadata.onApplied(() => void this.#changes++, HOLDER_PREFIXES)
  }

  /**
   * Checks a command. Returns undefined at once if the command can't move anything.
   * @throws FAILED_PRECONDITION if it would widen somebody's access
   */
  check(command: Command, options: AbortOptions): Promise<void> | undefined {
    const mayMove = ['rename', 'settleConflict', 'restore'].includes(command.type)
    return mayMove ? this.#check(command, options) : undefined
  }

  async #check(command: Command, { signal }: AbortOptions): Promise<void> {
    const local = await this.#metadata.read({ stale: true, signal })
    const changes = this.#changes
    if (this.#boundAt === changes) return
    if (command.type === 'rename' && kindAt(local, command.from) === 'file') return
    const view = canBindGrants(local) ? local : await this.#metadata.read({ signal })
    const moves = foldersMovedBy(view, command)
    if (moves.length === 0) return
    const unbound = await listUnbound(view, { signal })
    if (unbound.length === 0 && canBindGrants(view)) this.#boundAt = changes
    for (const [from, to] of moves) checkMove(unbound, from, to)
  }
}

/** Returns the source and destination paths of the folders that a command would move. */
function foldersMovedBy(view: View, command: Command): [from: string, to: string][] {
  const pair = (from: string | undefined, to: string | undefined): [string, string][] =>
    from && to && from !== to ? [[from, to]] : []
  const moved = (from: Place, to: Place) =>
    kindAt(view, from) === 'directory' ? pair(pathAt(view, from), pathAt(view, to)) : []
  switch (command.type) {
    case 'rename': {
      const { from, to, into } = command
      const isInside = into && kindAt(view, to) === 'directory'
      return moved(from, isInside ? { ...to, names: [...to.names, ...from.names.slice(-1)] } : to)
    }
    case 'settleConflict':
      return moved(command.kept.place, command.place)
    case 'restore':
      return command.items.flatMap(({ past: number, place }) => {
        const past = number === undefined ? undefined : pastVersionOf(view, number)
        if (past?.entry.kind !== 'directory') return []
        const own = { directoryId: past.directoryId, names: [past.name] }
        return pair(past.path, pathAt(view, place ?? own))
      })
    default:
      return []
  }
}

function kindAt(view: View, place: Place): string | undefined {
  try {
    return statEntry(view, place).kind
  } catch (error) {
    // The command itself reports a path that is invalid or doesn't exist.
    if (error instanceof DpsError && error.code !== 'DATA_LOSS') return undefined
    throw error
  }
}
