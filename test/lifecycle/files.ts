/** Reads and writes the drive's files through a machine's HTTP API. */
import { STALE_READS_HEADER } from '../../src/api-protocol/index.js'
import { ApiClient } from '../../src/client/index.js'
import { sha256 } from '../support/data.js'
import type { Machine } from './machine.js'

/** Invariant 6: every request ends, even if it fails. */
const TIMEOUT_MS = 90_000
/** A drive without a quorum may hold a write for a long time before it refuses. */
export const SHORT_TIMEOUT_MS = 6_000
export const UNAVAILABLE = 503
export const INSUFFICIENT_STORAGE = 507

/** Returns the response, with the status 0 if there was none, or none within `timeoutMs`. */
export async function request(
  { node }: Machine,
  method: 'GET' | 'PUT' | 'DELETE',
  path: string,
  { body, timeoutMs }: { body?: Buffer; timeoutMs?: number } = {},
): Promise<{ isOk: boolean; status: number; bytes: Buffer }> {
  const signal = AbortSignal.timeout(timeoutMs ?? TIMEOUT_MS)
  try {
    const response = await fetch(`${node.api}/v1/files${path}`, {
      method,
      // A drive that has lost its quorum with a disk must still be able to supply its files.
      headers: { authorization: `Bearer ${node.token}`, [STALE_READS_HEADER]: 'accept' },
      signal,
      ...(body && { body: new Uint8Array(body) }),
    })
    const bytes = Buffer.from(await response.arrayBuffer())
    // An upload reports a late error in its stream of events, after the status 200.
    const isOk = response.ok && (method !== 'PUT' || bytes.includes('"summary"'))
    const isFull = !isOk && /NO_SPACE|RESOURCE_EXHAUSTED/.test(`${bytes}`)
    return { isOk, status: isFull ? INSUFFICIENT_STORAGE : response.status, bytes }
  } catch (error) {
    if (signal.aborted && timeoutMs === undefined)
      throw new Error(`invariant 6: ${method} ${path} did not end`)
    return { isOk: false, status: 0, bytes: Buffer.from(String(error)) }
  }
}

/** Returns the SHA-256 of a file, or undefined if it can't be read. */
export async function hashOf(machine: Machine, path: string): Promise<string | undefined> {
  const { isOk, bytes } = await request(machine, 'GET', path)
  return isOk ? sha256(bytes) : undefined
}

/** Checks whether the machine accepts a change, without leaving a file behind. */
export function isWritable(machine: Machine): Promise<boolean> {
  return withClient(machine, async ({ namespace }) => {
    const path = `/probe-${Date.now()}`
    const options = { signal: AbortSignal.timeout(SHORT_TIMEOUT_MS) }
    await namespace.mkdir({ path }, options)
    await namespace.removePath({ path }, options)
    return true
  }).catch(() => false)
}

/** Returns the paths of all files on the drive. */
export function listFiles(machine: Machine): Promise<string[]> {
  return withClient(machine, async ({ namespace }) => {
    const files: string[] = []
    const folders = ['/']
    for (const path of folders) {
      for await (const { entries } of namespace.listPath({ path })) {
        for (const entry of entries) (entry.kind === 'file' ? files : folders).push(entry.path)
      }
    }
    return files
  })
}

/** Returns the name that a file was written under, even if a recovery has imported it since. */
export function nameOf(path: string): string {
  return path.replace(/^(\/recovered-[\d-]+)*\//, '')
}

async function withClient<T>({ node }: Machine, use: (client: ApiClient) => Promise<T>) {
  const client = new ApiClient({ url: node.api, token: node.token, onStale: () => {} })
  try {
    return await use(client)
  } finally {
    await client.close()
  }
}
