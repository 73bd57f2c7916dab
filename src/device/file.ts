/** `device.json` makes a data directory that of a device. Only its owner can read it. */
import { DpsError } from '../base/index.js'
import { type DeviceFile, deviceFileOf } from '../client/index.js'
import type { KnownNode } from '../contract/index.js'

export type { DeviceFile }

/** @throws FAILED_PRECONDITION if the directory is not that of a device, DATA_LOSS if the file and its copy are corrupt */
export function readDeviceFile(dataDir: string): DeviceFile {
  const file = deviceFileOf(dataDir)
  const { value, isCorrupt } = file.readSync()
  if (value !== undefined) return value
  if (!isCorrupt) throw new DpsError('FAILED_PRECONDITION', 'this computer is no device')
  throw file.corruptError('join again with a new code, after: dps-node device leave --force')
}

export function writeDeviceFile(dataDir: string, file: DeviceFile): Promise<void> {
  return deviceFileOf(dataDir).write(`${JSON.stringify(file, null, 2)}\n`)
}

/**
 * Replaces the nodes by those that a member has named. The known ones keep their order, so a device stays with its node.
 */
export function mergeNodes(known: readonly KnownNode[], told: readonly KnownNode[]): KnownNode[] {
  const placeOf = ({ peerId }: KnownNode) => {
    const at = known.findIndex((node) => node.peerId === peerId)
    return at === -1 ? known.length : at
  }
  return [...told].sort((a, b) => placeOf(a) - placeOf(b))
}

/** Groups multiaddrs that end with a peer id. Others are left out. */
export function nodesAt(addrs: readonly string[]): KnownNode[] {
  const nodes = new Map<string, KnownNode>()
  for (const text of addrs) {
    const [, addr, peerId] = /^(.+)\/p2p\/([^/]+)$/.exec(text) ?? []
    if (addr === undefined || peerId === undefined) continue
    nodes.set(peerId, { peerId, name: '', addrs: [...(nodes.get(peerId)?.addrs ?? []), addr] })
  }
  return [...nodes.values()]
}
