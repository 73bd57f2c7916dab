/** Tells what a data directory is, and finds the node that runs on it. */
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import {
  checkVersionFile,
  FEATURE_LEVEL,
  isAlive,
  MirroredFile,
  versionFileOf,
} from '../base/index.js'
import type { KnownNode } from '../contract/index.js'

export interface RunningNode {
  url: string
  token: string
  pid: number
  instanceId: string
  /** True if it is no node, but a running device. Then `url` answers only what `device/control.ts` asks. */
  isDevice?: true
}

// Loopback answers in microseconds, but a machine that swaps may take longer.
const PROBE_MS = 2_000

/** Returns the node that runs on `dataDir`. Undefined if none does, even if a crash left an `api.json`. */
export async function findRunningNode(dataDir: string): Promise<RunningNode | undefined> {
  const found = readApiFile(dataDir)
  if (found === undefined || !isAlive(found.pid)) return undefined
  return (await answers(found.url)) ? found : undefined
}

export function readApiFile(dataDir: string): RunningNode | undefined {
  try {
    const parsed: unknown = JSON.parse(readFileSync(join(dataDir, 'api.json'), 'utf8'))
    if (typeof parsed !== 'object' || parsed === null) return undefined
    const { url, token, pid, instanceId, isDevice } = parsed as Record<string, unknown>
    if (typeof url !== 'string' || typeof token !== 'string') return undefined
    if (typeof pid !== 'number' || !Number.isInteger(pid) || pid <= 0) return undefined
    const kind = isDevice === true && ({ isDevice } as const)
    return { url, token, pid, instanceId: String(instanceId ?? ''), ...kind }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    // The node belongs to another user. The answer "no node is running" would be wrong.
    if (code === 'EACCES' || code === 'EPERM') throw error
    return undefined
  }
}

/** Whether something listens at `url`. The process id alone may belong to another program by now. */
function answers(url: string): Promise<boolean> {
  let target: URL
  try {
    target = new URL(url)
  } catch {
    return Promise.resolve(false)
  }
  return new Promise((resolve) => {
    const host = target.hostname.replace(/^\[(.*)\]$/, '$1')
    const socket = connect({ host, port: Number(target.port || 80) })
    const finish = (result: boolean) => {
      socket.destroy()
      resolve(result)
    }
    socket.setTimeout(PROBE_MS, () => finish(false))
    socket.once('connect', () => finish(true))
    socket.once('error', () => finish(false))
  })
}

/** The content of `device.json`, which makes a data directory that of a device. */
export interface DeviceFile {
  id: string
  name: string
  token: string
  clusterId: string
  /** In the order in which they are preferred. */
  nodes: KnownNode[]
}

export function deviceFileOf(dataDir: string): MirroredFile<DeviceFile> {
  return new MirroredFile(join(dataDir, 'device.json'), (bytes) => {
    const { id, name, token, clusterId, nodes } = JSON.parse(bytes.toString())
    const isWhole = areTexts([id, name, token, clusterId]) && nodes.every(isNode)
    return isWhole ? { id, name, token, clusterId, nodes } : undefined
  })
}

function isNode({ peerId, name, addrs }: KnownNode): boolean {
  return areTexts([peerId, name]) && areTexts(addrs)
}

function areTexts(values: readonly unknown[]): boolean {
  return values.every((value) => typeof value === 'string')
}

/** Whether the data directory is that of a device, which runs no node. */
export function isDevice(dataDir: string): boolean {
  return deviceFileOf(dataDir).exists()
}

export function hasDataDir(dataDir: string): boolean {
  return versionFileOf(dataDir).exists()
}

/**
 * Does without the store, which most commands don't load.
 *
 * @returns the feature level of the directory
 * @throws FAILED_PRECONDITION for another format
 */
export function checkDataFormat(dataDir: string): number {
  if (!hasDataDir(dataDir)) return FEATURE_LEVEL
  const { value } = versionFileOf(dataDir).readSync()
  return checkVersionFile(value, dataDir, { isDevice: isDevice(dataDir) })
}
