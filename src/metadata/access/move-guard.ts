/** Refuses moves that would widen access because some permissions can't follow their folders yet. */

import { type AbortOptions, DpsError } from '../../base/index.js'
import type { Metadata } from '../client/index.js'
import type { Command } from '../commands/index.js'
import { PREFIX, type View } from '../machine/index.js'
import { type Place, pastVersionOf, pathAt, statEntry } from '../namespace/index.js'
import {
  canBindGrants,
  checkMove,
  type GrantHolder,
  HOLDER_PREFIXES,
  listUnbound,
} from '../users/index.js'

/**
 * Checks commands that move folders before this node proposes them. The state machine can't do
 * this, because members that run 0.3.0 must apply the command in the same way. The check does
 * nothing once the leader has bound all grants.
 */
export class MoveGuard {
  readonly #metadata: Pick<Metadata, 'read'>
  /** The unbound holders, cached until a holder changes. */
  #unbound: Promise<GrantHolder[]> | undefined

  constructor(metadata: Pick<Metadata, 'read' | 'onApplied'>) {
    this.#metadata = metadata
    const forget = () => {
      this.#unbound = undefined
    }
    metadata.onApplied(forget, [...HOLDER_PREFIXES, PREFIX.grants])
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
    if (canBindGrants(local) && (await this.#unboundIn(local)).length === 0) return
    const view = await this.#metadata.read({ signal })
    for (const [from, to] of foldersMovedBy(view, command)) {
      checkMove(await this.#unboundIn(view), from, to)
    }
  }

  #unboundIn(view: View): Promise<GrantHolder[]> {
    this.#unbound ??= listUnbound(view).catch((error) => {
      this.#unbound = undefined
      throw error
    })
    return this.#unbound
  }
}

/** Returns the source and destination paths of the folders that a command would move. */
function foldersMovedBy(view: View, command: Command): [from: string, to: string][] {
  const pair = (from: string | undefined, to: string | undefined): [string, string][] =>
    from && to && from !== to ? [[from, to]] : []
  const moved = (from: Place, to: Place) =>
    isFolder(view, from) ? pair(pathAt(view, from), pathAt(view, to)) : []
  switch (command.type) {
    case 'rename': {
      const { from, to, into } = command
      const isInside = into && isFolder(view, to)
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

function isFolder(view: View, place: Place): boolean {
  try {
    return statEntry(view, place).kind === 'directory'
  } catch (error) {
    // The command itself reports a path that is invalid or doesn't exist.
    if (error instanceof DpsError && error.code !== 'DATA_LOSS') return false
    throw error
  }
}
