/** Whether a node that is attacked still does what it is for. */
import { readFileSync } from 'node:fs'
import { type BenchNode, fetchTo, MIB, publish, randomFile } from '../../bench/harness.js'

export interface Limits {
  /** Anonymous memory of the node's process. */
  memoryBytesMax: number
  readyMsMax: number
  transferMsMax: number
}

export interface Seen {
  memoryBytesMost: number
  readyMsMost: number
  /** The same of the honest node, which nobody attacks: what the machine itself costs. */
  honestReadyMsMost: number
  transfers: number
  transferMsMost: number
}

const BETWEEN_LOOKS_MS = 100
const BETWEEN_TRANSFERS_MS = 500

function anonymousBytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(/RssAnon:\s+(\d+)/.exec(status)?.[1] ?? 0) * 1024
}

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

/** Milliseconds until the node has said that it is ready. */
async function readyMsOf({ api }: BenchNode): Promise<number> {
  const startedAt = performance.now()
  const response = await fetch(`${api.url}/ready`, { signal: AbortSignal.timeout(60_000) })
  await response.arrayBuffer()
  if (!response.ok) throw new Error(`/ready answered ${response.status}`)
  return performance.now() - startedAt
}

/**
 * Looks until `ended`. `honest` fetches new files from `target` all the time.
 * @throws Error when a limit is passed, a transfer fails or the node is gone
 */
export async function watch(
  target: BenchNode,
  honest: BenchNode,
  limits: Limits,
  ended: AbortSignal,
): Promise<Seen> {
  const seen: Seen = {
    memoryBytesMost: 0,
    readyMsMost: 0,
    honestReadyMsMost: 0,
    transfers: 0,
    transferMsMost: 0,
  }

  let hasFailed = false
  const isRunning = () => !ended.aborted && !hasFailed

  const look = async () => {
    while (isRunning()) {
      const [readyMs, honestMs] = await Promise.all([readyMsOf(target), readyMsOf(honest)])
      seen.readyMsMost = Math.max(seen.readyMsMost, readyMs)
      seen.honestReadyMsMost = Math.max(seen.honestReadyMsMost, honestMs)
      if (readyMs > limits.readyMsMax) {
        const compared = `${honestMs.toFixed()} ms at a node that nobody attacks`
        throw new Error(`/ready took ${readyMs.toFixed()} ms, and ${compared}`)
      }
      const bytes = anonymousBytes(target.pid)
      seen.memoryBytesMost = Math.max(seen.memoryBytesMost, bytes)
      if (bytes > limits.memoryBytesMax) {
        throw new Error(`the node uses ${Math.round(bytes / MIB)} MiB of memory`)
      }
      await pause(BETWEEN_LOOKS_MS)
    }
  }

  const transfer = async () => {
    while (isRunning()) {
      const cid = await publish(target, randomFile(MIB))
      const startedAt = performance.now()
      await fetchTo(honest, cid, limits.transferMsMax)
      const tookMs = performance.now() - startedAt
      seen.transfers++
      seen.transferMsMost = Math.max(seen.transferMsMost, tookMs)
      if (tookMs > limits.transferMsMax) throw new Error(`a get took ${tookMs.toFixed()} ms`)
      await pause(BETWEEN_TRANSFERS_MS)
    }
  }

  await Promise.all([look(), transfer()]).catch((error) => {
    hasFailed = true
    throw error
  })
  return seen
}
