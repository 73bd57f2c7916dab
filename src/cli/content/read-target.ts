/** Lets `cat`, `ls` and `stat` read a CID or a ticket, through the node or with a temporary peer. */
import type { TemporaryPeer } from '../../ephemeral-peer/index.js'
import type { CommandContext } from '../api/context.js'
import { introducePublisher, needsTemporaryPeer } from '../api/fetching.js'
import type { NamedTarget, Target } from '../api/target.js'

/** How one command reads its target. */
export interface TargetReading<T> {
  /** Returns `run: …` with the same command for another target, which is already quoted. */
  hintFor(target: string): string
  withNode(target: Target): Promise<T>
  /** @param peer the peer that has resolved the name, if any */
  withPeer(target: Target, peer: TemporaryPeer | undefined): Promise<T>
}

/**
 * Reads a target, or the newest version of a name. If that version can't be fetched, the error suggests
 * an older one.
 */
export async function readTarget<T>(
  context: CommandContext,
  given: Target | NamedTarget,
  reading: TargetReading<T>,
): Promise<T> {
  const read = async (target: Target, peer?: TemporaryPeer) => {
    if (await needsTemporaryPeer(context, target)) return await reading.withPeer(target, peer)
    await introducePublisher(context, target)
    return await reading.withNode(target)
  }
  if (!('label' in given)) return await read(given)
  const { resolveNamed } = await import('../api/named-target.js')
  const { version, peer } = await resolveNamed(context, given)
  return await read(version.target, peer).catch(async (error) => {
    throw (await import('./older-version.js')).readError(error, version, reading.hintFor)
  })
}
