/** One S3 load that treats every server alike. Needs Linux. */
import { randomBytes, randomFillSync } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { MIB, percentile, processorSeconds, rssAnon, sum } from './harness.js'
import { LightClient } from './s3-client.js'
import type { S3Server } from './s3-servers.js'

/** A phase of a slow server ends after this time, with fewer requests. */
const PHASE_MS = 25_000
/** Copies that are made after the answer count too. */
const AFTERWARDS_MS = 1000
const BLOCK_BYTES = 4096

interface Phase {
  method: 'PUT' | 'GET'
  /** A GET reads the objects of the PUT with this prefix. */
  prefix: string
  bytes: number
  count: number
  clients: number
}

function phase(
  method: Phase['method'],
  prefix: string,
  bytes: number,
  count: number,
  clients: number,
): Phase {
  return { method, prefix, bytes, count, clients }
}

/** In this order. */
export const PHASES = {
  'warm-up': phase('PUT', 'first', 4096, 1500, 32),
  'put-4k-1': phase('PUT', 'single', 4096, 300, 1),
  'get-4k-1': phase('GET', 'single', 4096, 1000, 1),
  'put-4k-64': phase('PUT', 'small', 4096, 5000, 64),
  'get-4k-64': phase('GET', 'small', 4096, 10_000, 64),
  'put-1m-16': phase('PUT', 'medium', MIB, 300, 16),
  'get-1m-16': phase('GET', 'medium', MIB, 600, 16),
  'put-64m-2': phase('PUT', 'large', 64 * MIB, 8, 2),
  'get-64m-2': phase('GET', 'large', 64 * MIB, 16, 2),
}
export type PhaseName = keyof typeof PHASES

export interface PhaseResult {
  p50Ms: number
  perSecond: number
  /** 10^6 bytes. */
  megabytesPerSecond: number
  /** Of all processes of the server, for each request. */
  processorMs: number
  /** Of all processes of the server, a second after the phase. */
  anonymousBytes: number
}

export type LoadResult = Partial<Record<PhaseName, PhaseResult>>

/** @throws if a request fails, or an object has the wrong length */
export async function load(
  { access, pids }: S3Server,
  names: readonly PhaseName[],
): Promise<LoadResult> {
  const stored = new Map<string, number>()
  const usedMs = () => 1000 * sum(pids.map(processorSeconds))
  const results: LoadResult = {}
  for (const name of names) {
    const { method, prefix, bytes, count, clients } = PHASES[name]
    const s3 = new LightClient(access)
    const bodies = Array.from({ length: clients }, () => randomBytes(method === 'PUT' ? bytes : 0))
    const request = async (n: number, body: Buffer) => {
      // The prime spreads the reads over all objects.
      const key = method === 'PUT' ? n : (n * 7919) % stored.get(prefix)!
      const answer = await s3.send(method, `/bench/${prefix}/${key}`, { body, discard: true })
      if (method === 'GET' && answer.bytes !== bytes) throw new Error(`${name}: ${answer.head}`)
    }
    const times: number[] = []
    const [beforeMs, startedAt] = [usedMs(), performance.now()]
    let next = 0
    const client = async (body: Buffer) => {
      while (next < count && performance.now() - startedAt < PHASE_MS) {
        makeUnique(body)
        const sentAt = performance.now()
        await request(next++, body)
        times.push(performance.now() - sentAt)
      }
    }
    await Promise.all(bodies.map(client))
    const perSecond = times.length / ((performance.now() - startedAt) / 1000)
    s3.close()
    await sleep(AFTERWARDS_MS)
    if (method === 'PUT') stored.set(prefix, times.length)
    results[name] = {
      p50Ms: percentile(times, 50),
      perSecond,
      megabytesPerSecond: (perSecond * bytes) / 1e6,
      processorMs: (usedMs() - beforeMs) / times.length,
      anonymousBytes: sum(pids.map(rssAnon)),
    }
  }
  return results
}

/** No two blocks are equal, so no server can deduplicate. */
function makeUnique(body: Buffer): void {
  const stamp = randomFillSync(Buffer.alloc(8)).readBigUInt64LE()
  for (let at = 0; at < body.length; at += BLOCK_BYTES) body.writeBigUInt64LE(stamp, at)
}
