/**
 * Reads and writes `device.json`, which marks a data directory as belonging to a device. Only the
 * file's owner can read it.
 */

import { join } from 'node:path'
import type { KnownNode } from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import { type DeviceFile, deviceFileOf } from '../client/index.js'

export type { DeviceFile }

/**
 * Reads the device's token and known nodes from `device.json`.
 *
 * @throws FAILED_PRECONDITION if the directory doesn't belong to a device, DATA_LOSS if both the
 *   file and its mirror are corrupt
 */
export function readDeviceFile(dataDir: string): DeviceFile {
  const file = deviceFileOf(dataDir)
  const { value, isCorrupt } = file.readSync()
  if (value !== undefined) return value
  if (!isCorrupt)
    throw new DpsError('FAILED_PRECONDITION', 'this computer is not set up as a device')
  throw file.corruptError('to join again with a new code, first run: dps-node device leave --force')
}

/**
 * Returns the folder with the port and logins of a device's listener. It is named after the
 * device's id, so that they never apply to a later pairing. Without an id, returns its parent.
 */
export function loginsFolderOf(dataDir: string, deviceId = ''): string {
  return join(dataDir, 'device-logins', deviceId)
}

/** Writes `device.json` and its mirror copy. */
export function writeDeviceFile(dataDir: string, file: DeviceFile): Promise<void> {
  return deviceFileOf(dataDir).write(`${JSON.stringify(file, null, 2)}\n`)
}

/**
 * Merges the node list reported by a member (`told`) with the device's known nodes. Known nodes
 * come first, in their existing order, so that the device keeps using the same node. Nodes that
 * weren't reported are dropped.
 */
export function mergeNodes(known: readonly KnownNode[], told: readonly KnownNode[]): KnownNode[] {
  const placeOf = ({ peerId }: KnownNode) => {
    const at = known.findIndex((node) => node.peerId === peerId)
    return at === -1 ? known.length : at
  }
  return [...told].sort((a, b) => placeOf(a) - placeOf(b))
}

/**
 * Groups multiaddrs into nodes by their trailing peer id. Addresses without a peer id are ignored.
 */
export function nodesAt(addrs: readonly string[]): KnownNode[] {
  const nodes = new Map<string, KnownNode>()
  for (const text of addrs) {
    const [, addr, peerId] = /^(.+)\/p2p\/([^/]+)$/.exec(text) ?? []
    if (addr === undefined || peerId === undefined) continue
    nodes.set(peerId, { peerId, name: '', addrs: [...(nodes.get(peerId)?.addrs ?? []), addr] })
  }
  return [...nodes.values()]
}
