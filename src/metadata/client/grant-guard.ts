/** Refuses commands that would make grants too costly to update, before they are proposed. */

import { type AbortOptions, DpsError } from '../../base/index.js'
import type { Command } from '../commands/index.js'
import type { Credential, Getter, View } from '../state-machine/index.js'
import {
  affectedGrants,
  checkGrowth,
  type GrantGrowth,
  growthByMove,
  growthByToken,
  tooManyGrants,
} from '../users/index.js'

/** Applies the limits of `grant-cost.ts` and `grant-budget.ts` to the commands of one node. */
export class GrantGuard {
  readonly #pending = new Set<GrantGrowth>()

  /**
   * Checks that every member can apply a command, and returns the growth that has to be reserved
   * for it, if any.
   *
   * @throws RESOURCE_EXHAUSTED if the command would update too many grants
   */
  check(
    state: Getter | undefined,
    command: Command,
    caller: Pick<Credential, 'kind' | 'id'> | undefined,
  ): GrantGrowth | undefined {
    const { type } = command
    if (type === 'createToken') return caller && growthByToken(command)
    const isRemoval = type === 'remove' || type === 'expire'
    if (!isRemoval && type !== 'rename' && type !== 'restore' && type !== 'bringBack')
      return undefined
    let refusal: DpsError | undefined
    try {
      const affected = state && affectedGrants(state, command)
      refusal = affected && tooManyGrants(state, affected)
      if (!refusal) return affected && caller && growthByMove(state, affected, caller)
    } catch (error) {
      // A replica that is being replaced can't be read, but its node can still propose.
      if (error instanceof DpsError) return undefined
      throw error
    }
    throw refusal
  }

  /**
   * Counts a command's growth until {@link release}, so that concurrent commands can't each use the
   * same room. Call `release` even if this fails.
   *
   * @throws RESOURCE_EXHAUSTED if the tokens would exceed their limits
   */
  async reserve(growth: GrantGrowth, read: () => Promise<View>, options: AbortOptions) {
    const earlier = [...this.#pending]
    this.#pending.add(growth)
    await checkGrowth(await read(), growth, earlier, options)
  }

  release(growth: GrantGrowth): void {
    this.#pending.delete(growth)
  }
}
