/** `device.json` makes a data directory that of a device. Only its owner can read it. */
import { readFileSync } from 'node:fs'
import { DpsError } from '../base/index.js'
import type { KnownNode } from '../contract/index.js'
import { DataDir, writeFileDurably } from '../store/index.js'

export interface DeviceFile {
  id: string
  name: string
  token: string
  clusterId: string
  /** In the order in which they are preferred. */
  nodes: KnownNode[]
}

/** @throws FAILED_PRECONDITION if the directory is not that of a device, DATA_LOSS if the file is damaged */
export function readDeviceFile(dataDir: string): DeviceFile {
  const path = DataDir.pathsOf(dataDir).device
  try {
    const { id, name, token, clusterId, nodes } = JSON.parse(readFileSync(path, 'utf8'))
    const isWhole = areTexts([id, name, token, clusterId]) && nodes.every(isNode)
    if (isWhole) return { id, name, token, clusterId, nodes }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') throw new DpsError('FAILED_PRECONDITION', 'this computer is no device')
    // The message of another error may quote the token.
    if (code !== undefined) throw error
  }
  throw new DpsError('DATA_LOSS', `${path} is damaged`, {
    hint: 'join again with a new code, after: dps-node device leave --force',
  })
}

export function writeDeviceFile(dataDir: string, file: DeviceFile): Promise<void> {
  return writeFileDurably(DataDir.pathsOf(dataDir).device, `${JSON.stringify(file, null, 2)}\n`)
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

function isNode({ peerId, name, addrs }: KnownNode): boolean {
  return areTexts([peerId, name]) && areTexts(addrs)
}

function areTexts(values: readonly unknown[]): boolean {
  return values.every((value) => typeof value === 'string')
}
