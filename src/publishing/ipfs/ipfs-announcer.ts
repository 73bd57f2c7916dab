/**
 * Announces the roots of `publish --ipfs` in the IPFS DHT, so that IPFS nodes can find this node
 * from a CID alone.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  HOUR_MS,
  PacedWorker,
  type PacedWorkerComponents,
  toDpsError,
} from '../../base/index.js'
import type { IpfsDht } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import type { IpfsContents } from './ipfs-contents.js'

/**
 * Interval between announcements of a root, the same as in Kubo. Peers keep a provider record for
 * 48 hours, and its addresses for 24.
 */
const RENEW_MS = 22 * HOUR_MS
const ROOTS_AT_ONCE = 8
const RETRY_MIN_MS = 10_000

type Dht = Pick<IpfsDht, 'announce' | 'close'>

export interface IpfsAnnouncerComponents extends PacedWorkerComponents {
  contents: Pick<IpfsContents, 'roots' | 'onPublish'>
  connect(options: AbortOptions): Promise<Dht>
  log: Log
}

/**
 * Creates the worker that announces each root in the IPFS DHT every 22 hours. It is connected to
 * the DHT only while announcing.
 */
export function ipfsAnnouncer(components: IpfsAnnouncerComponents): PacedWorker {
  const log = components.log.child({ component: 'ipfs', service_id: 'announce-ipfs' })
  /**
   * Time at which each root is due to be announced again. It is not persisted, because addresses
   * may change after a restart.
   */
  const dueMs = new Map<string, number>()
  const worker = new PacedWorker(components, (signal) => step(signal), {
    name: 'ipfs-announcements',
    isBestEffort: true,
    retryMinMs: RETRY_MIN_MS,
    retryMaxMs: HOUR_MS,
    onError: (error) => {
      const { message, hint } = toDpsError(error)
      log.warn({ hint }, `could not announce to the IPFS DHT: ${message}`)
    },
  })
  components.contents.onPublish(() => worker.wake())
  return worker

  async function step(signal: AbortSignal): Promise<number | undefined> {
    const { clock, connect } = components
    for (const [root, atMs] of dueMs) {
      if (atMs <= clock.monotonicMs()) dueMs.delete(root)
    }
    let dht: Dht | undefined
    let failure: PromiseRejectedResult | undefined
    try {
      for await (const roots of batches(dueRoots(signal), ROOTS_AT_ONCE)) {
        const connected = dht ?? (await connect({ signal }))
        dht = connected
        const results = await Promise.allSettled(
          roots.map((root) => announce(connected, root, signal)),
        )
        failure ??= results.find((result) => result.status === 'rejected')
      }
    } finally {
      await dht?.close()
    }
    if (failure !== undefined) throw failure.reason
    // The map is in announcement order, so its first entry is due next.
    const [nextMs] = dueMs.values()
    return nextMs === undefined ? undefined : Math.max(0, nextMs - clock.monotonicMs())
  }

  async function* dueRoots(signal: AbortSignal): AsyncGenerator<CID> {
    for await (const root of components.contents.roots({ signal })) {
      if (!dueMs.has(`${root}`)) yield root
    }
  }

  async function announce(dht: Dht, root: CID, signal: AbortSignal): Promise<void> {
    const peers = await dht.announce(root.multihash.bytes, { signal })
    dueMs.set(`${root}`, components.clock.monotonicMs() + RENEW_MS)
    log.info({ peers }, `announced ${root} to the IPFS DHT`)
  }
}
