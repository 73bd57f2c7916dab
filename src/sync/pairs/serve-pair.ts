/** Entry point of a pair's child process. `PairProcess` is at the other end of its IPC channel. */
import { once } from 'node:events'
import { type AbortOptions, raceSignal } from '../../base/index.js'
import { createLog, type LogInit } from '../../observability/index.js'
import { LivePair } from './live-pair.js'
import type { SyncPair } from './pair-files.js'
import type { PairOrder, PairReply } from './pair-process.js'
import type { PairSyncComponents } from './pair-sync.js'

/**
 * Syncs a pair until the signal aborts or the IPC channel closes, which happens when the daemon is
 * killed.
 */
export async function servePair(
  components: Pick<PairSyncComponents, 'client' | 'files' | 'device'>,
  pair: SyncPair,
  { level, format, signal }: Required<Pick<LogInit, 'level' | 'format'>> & AbortOptions,
): Promise<void> {
  const log = await createLog({ level, format })
  const send = (reply: PairReply) => process.send?.(reply, undefined, {}, () => {})
  const onBusy = () => send('busy')
  const live = new LivePair({ ...components, log, onStatus: send, onBusy }, pair)
  process.on('message', (order: PairOrder) => {
    if (order === 'wake') live.wake()
    else void live.check().then(() => send('checked'))
  })
  live.start()
  if (process.connected) await raceSignal(once(process, 'disconnect'), signal).catch(() => {})
  await live.stop()
}
