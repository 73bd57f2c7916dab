/**
 * What the nodes of a cluster send, store and write. The kernel counts the bytes that are sent and
 * written.
 */
import { execFile } from 'node:child_process'
import fs from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { type BenchNode, MIB, sum } from './harness.js'

const SAMPLE_MS = 250
/** Longer than the pauses of the jobs that code and collect extents. */
const QUIET_MS = 20_000
/** Six nodes at rest write about a third of this in that time. */
const QUIET_BYTES = MIB
const WAIT_MS = 30 * 60_000

export interface Usage {
  /** The payload of all TCP connections between the nodes, including Raft and encryption. */
  sentBytes: number
  /** The highest sum of the chunks in all stores. */
  peakStoredBytes: number
}

/** Samples the nodes while `work` runs. Needs the command `ss`. */
export async function usageDuring(
  nodes: readonly BenchNode[],
  work: () => Promise<unknown>,
): Promise<Usage> {
  const ports = nodes.map(portOf)
  const before = await receivedBytes(ports)
  // A connection that has ended keeps its last sample.
  const received = new Map(before)
  let peakStoredBytes = 0
  const sample = async () => {
    for (const [socket, bytes] of await receivedBytes(ports)) received.set(socket, bytes)
    peakStoredBytes = Math.max(peakStoredBytes, await storedBytes(nodes))
  }
  const ended = work().then(() => true)
  while (!(await Promise.race([ended, sleep(SAMPLE_MS, false)]))) await sample()
  await sample()
  return { sentBytes: sum(received.values()) - sum(before.values()), peakStoredBytes }
}

export function portOf({ addrs }: BenchNode): number {
  return Number(/\/tcp\/(\d+)/.exec(addrs[0]!)![1])
}

/** For each end of each connection with one of these ports. */
export async function receivedBytes(ports: readonly number[]): Promise<Map<string, number>> {
  const filter = ports.map((port) => `sport = :${port} or dport = :${port}`).join(' or ')
  const { stdout } = await promisify(execFile)('ss', ['-tinHO', filter])
  const sockets = stdout.matchAll(/(\S+:\d+ +\S+:\d+) .* bytes_received:(\d+)/g)
  return new Map([...sockets].map(([, ends, bytes]) => [ends!.replace(/ +/, ' '), Number(bytes)]))
}

/** The bytes of the chunks in all stores, including those that are cached or not collected yet. */
export async function storedBytes(nodes: readonly BenchNode[]): Promise<number> {
  const stored = nodes.map(async ({ api }) => {
    const metrics = await (await fetch(`${api.url}/metrics`)).text()
    return Number(/^dps_store_chunk_bytes (\S+)$/m.exec(metrics)![1])
  })
  return sum(await Promise.all(stored))
}

/**
 * The bytes that the nodes have written to disks since their start: chunks, indexes, logs, and
 * LevelDB's compactions.
 */
export function writtenBytes(nodes: readonly BenchNode[]): number {
  const counters = nodes.map(({ pid }) => fs.readFileSync(`/proc/${pid}/io`, 'utf8'))
  return sum(counters.map((text) => Number(/^write_bytes: (\d+)$/m.exec(text)![1])))
}

/** Waits until the nodes have finished their work in the background. */
export async function untilQuiet(nodes: readonly BenchNode[]): Promise<void> {
  await until('the nodes rest', async () => {
    const before = writtenBytes(nodes)
    await sleep(QUIET_MS)
    return writtenBytes(nodes) - before < QUIET_BYTES
  })
}

export async function until(
  what: string,
  isSo: () => Promise<boolean>,
  waitMs = WAIT_MS,
): Promise<void> {
  const endMs = performance.now() + waitMs
  while (!(await isSo())) {
    if (performance.now() > endMs) throw new Error(`waited in vain until ${what}`)
    await sleep(SAMPLE_MS)
  }
}
