/**
 * Runs on the leader: deletes tokens and links that expired long ago, and expired confirmation
 * prompts for mass changes along with their answers.
 */

import { confirmedNow, type PacedWorker } from '../../base/index.js'
import { revokeTokens } from '../client/index.js'
import { type AccessToken, hasQuestionExpired, listQuestions, listTokens } from '../users/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

const INTERVAL_MS = 60 * 60_000
/**
 * How long, in milliseconds, an expired token is kept. During this time, listings show it as
 * expired, and a link can still be extended.
 */
const KEPT_MS = 30 * 24 * 60 * 60_000

/**
 * Creates the leader's worker that, once an hour, deletes long-expired tokens and expired
 * confirmation prompts.
 */
export function tokenSweeper(components: LeaderWorkerComponents): PacedWorker {
  return leaderWorker(components, (signal) => sweep({ signal }), {
    name: 'token-expiry',
    task: 'remove expired tokens',
    everyMs: INTERVAL_MS,
  })

  async function sweep(options: { signal: AbortSignal }): Promise<number> {
    const { metadata, clock } = components
    const tokens = await listTokens(await metadata.read(options), options)
    await revokeTokens(metadata, unneededTokens(tokens, confirmedNow(clock) - KEPT_MS), options)
    for (const [user, questions] of await listQuestions(await metadata.read(options), options)) {
      const expired = questions.filter((one) => hasQuestionExpired(one, confirmedNow(clock)))
      const ids = expired.map(({ id }) => id)
      if (ids.length > 0) await metadata.execute({ type: 'removeQuestions', user, ids }, options)
    }
    return INTERVAL_MS
  }
}

/**
 * Returns the ids of the tokens that expired before `beforeMs` and can be deleted. An expired
 * parent token is kept until its child tokens can be deleted too, because they stop working without
 * it.
 */
export function unneededTokens(tokens: readonly AccessToken[], beforeMs: number): string[] {
  const byId = new Map(tokens.map((token) => [token.id, token]))
  const hasExpired = ({ expiresAtMs }: AccessToken) => expiresAtMs !== 0 && expiresAtMs < beforeMs
  const needed = new Set<string>()
  for (const token of tokens) {
    if (hasExpired(token)) continue
    for (let at = byId.get(token.parent); at !== undefined && !needed.has(at.id); ) {
      needed.add(at.id)
      at = byId.get(at.parent)
    }
  }
  return tokens.filter((token) => hasExpired(token) && !needed.has(token.id)).map(({ id }) => id)
}
