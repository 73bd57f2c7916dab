/**
 * Determines whether a data directory belongs to a node or a device, and finds the process that is
 * running on it.
 */
import { connect } from 'node:net'
import { join } from 'node:path'
import type { KnownNode } from '../api-protocol/index.js'
import {
  checkVersionFile,
  FEATURE_LEVEL,
  isAlive,
  MirroredFile,
  readOwnedFile,
  versionFileOf,
} from '../base/index.js'

export interface RunningNode {
  url: string
  token: string
  pid: number
  instanceId: string
  /** True if `api.json` doesn't state a version, so that a client has to ask the node for it. */
  checksVersion?: true
  /**
   * True if the process is a device rather than a node. In that case, `url` serves only the
   * requests in `paired-device/control.ts`.
   */
  isDevice?: true
}

// A loopback connection takes microseconds, but may take much longer on a machine that is swapping.
const PROBE_MS = 2_000

/**
 * Returns the node that is running on `dataDir`, or undefined if there is none. A stale `api.json`
 * left by a crash is ignored.
 */
export async function findRunningNode(dataDir: string): Promise<RunningNode | undefined> {
  const found = readApiFile(dataDir)
  if (found === undefined || !isAlive(found.pid)) return undefined
  return (await answers(found.url)) ? found : undefined
}

/**
 * Reads a data directory's `api.json`, without checking that the process is still running. Returns
 * undefined if the file is missing or invalid, and throws if permission is denied.
 */
export function readApiFile(dataDir: string): RunningNode | undefined {
  try {
    const parsed: unknown = JSON.parse(readOwnedFile(join(dataDir, 'api.json')))
    if (typeof parsed !== 'object' || parsed === null) return undefined
    const { url, token, pid, instanceId, isDevice, version } = parsed as Record<string, unknown>
    if (typeof url !== 'string' || typeof token !== 'string') return undefined
    if (typeof pid !== 'number' || !Number.isInteger(pid) || pid <= 0) return undefined
    const kind = isDevice === true && ({ isDevice } as const)
    const check = version === undefined && ({ checksVersion: true } as const)
    return { url, token, pid, instanceId: String(instanceId ?? ''), ...kind, ...check }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    // The node belongs to another user, so reporting "no node is running" would be wrong.
    if (code === 'EACCES' || code === 'EPERM' || code === 'PERMISSION_DENIED') throw error
    return undefined
  }
}

/**
 * Checks whether anything is listening at `url`. Checking the process id isn't enough, because it
 * may have been reused by another program.
 */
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

/**
 * The contents of `device.json`, whose presence marks a data directory as belonging to a device.
 */
export interface DeviceFile {
  id: string
  name: string
  token: string
  clusterId: string
  /** The cluster's known nodes, in order of preference. */
  nodes: KnownNode[]
}

/** Returns a handle for reading and writing the mirrored `device.json` file of a data directory. */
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

/** Checks whether a data directory belongs to a device, which doesn't run a node. */
export function isDevice(dataDir: string): boolean {
  return deviceFileOf(dataDir).exists()
}

/** Checks whether `dataDir` is an initialized data directory, by looking for its version file. */
export function hasDataDir(dataDir: string): boolean {
  return versionFileOf(dataDir).exists()
}

/**
 * Checks that a data directory has a supported format. It avoids the store module, which most
 * commands don't load.
 *
 * @returns the directory's feature level, or this program's level if there is no data directory
 * @throws FAILED_PRECONDITION if the directory has a different format
 */
export function checkDataFormat(dataDir: string): number {
  if (!hasDataDir(dataDir)) return FEATURE_LEVEL
  const { value } = versionFileOf(dataDir).readSync()
  return checkVersionFile(value, dataDir, { isDevice: isDevice(dataDir) })
}
