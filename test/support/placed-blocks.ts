/** What is left of a cluster when each node has freed everything that is not placed on it. */
import type { CID } from 'multiformats/cid'
import { expect } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  cidOf,
  cidOfBytes,
  digestKey,
  digestOf,
  eachOnce,
  fileChunks,
  sha256,
  treeBlocks,
} from '../../src/content/index.js'
import {
  contentsPlacedOn,
  extentWith,
  hasBytes,
  holdersOf,
  isPlacedOn,
} from '../../src/metadata/index.js'
import { ExtentSession } from '../../src/read/extent-session.js'
import type { BlockRef } from '../../src/read/network.js'
import { OpenExtents } from '../../src/read/open-extents.js'
import { checkLedger } from '../metadata/namespace-support.js'
import { MemoryChunkStore } from './memory-chunk-store.js'
import { type NamespaceWorld, SELF } from './namespace.js'

/** Fails if a holder lacks a block that it has confirmed. */
export async function placedBlocks(world: NamespaceWorld) {
  const { metadata } = world
  const { state } = metadata
  checkLedger(state)
  const disks = new Map<string, Map<string, Uint8Array>>()
  for (const peerId of [SELF, ...world.members.map((_, i) => `m${i}`)]) {
    const blocks = new Map<string, Uint8Array>()
    disks.set(peerId, blocks)
    const load = async (cid: CID) => {
      const { bytes } =
        (await world.diskOf(peerId).get(digestOf(cid))) ?? expect.fail(`${peerId} lacks a block`)
      blocks.set(digestKey(digestOf(cid)), bytes)
      return bytes
    }
    for await (const fileIds of contentsPlacedOn(state, peerId)) {
      for (const fileId of fileIds.filter((each) => isPlacedOn(state, peerId, each))) {
        const { holders } = extentWith(state, fileId)!
        if (!holders.some((each) => each.peerId === peerId && hasBytes(each, fileId))) continue
        for await (const { kind, digest } of treeBlocks(cidOfBytes(fileId), load, {
          skip: eachOnce(),
        })) {
          await load(cidOf(kind, digest))
        }
      }
    }
  }

  /**
   * The session of a node that has nothing itself. It asks only the nodes that it is told to ask.
   */
  const open = (root: CID, away: readonly string[] = []) => {
    const having = (cid: CID) =>
      [...disks].flatMap(([peerId, blocks]) =>
        blocks.has(digestKey(digestOf(cid))) && !away.includes(peerId) ? peerId : [],
      )
    const network = {
      membersWith: async (cids: readonly CID[]) => cids.map(having),
      openSession: (of: CID) => ({
        fetch: async ({ cid, holders = holdersOf(state, of.bytes) }: BlockRef) => {
          const from = having(cid).find((peerId) => holders.includes(peerId))
          if (from === undefined) throw new DpsError('NOT_FOUND', 'none of these nodes has it')
          return disks.get(from)!.get(digestKey(digestOf(cid)))!
        },
        peers: () => [],
        close: () => {},
      }),
    }
    const sources = { network, store: new MemoryChunkStore() }
    const components = {
      ...sources,
      metadata,
      openExtents: new OpenExtents(sources),
      isConnected: () => true,
    }
    return new ExtentSession(components, root, network.openSession(root))
  }
  const sizeOf = (peerId: string) =>
    [...disks.get(peerId)!.values()].reduce((sum, { length }) => sum + length, 0)
  return {
    open,
    sizeOf,
    sizeBytes: [...disks.keys()].reduce((sum, peerId) => sum + sizeOf(peerId), 0),
    hasChunk: (bytes: Uint8Array) =>
      [...disks.values()].some((blocks) => blocks.has(digestKey(sha256(bytes)))),
    /** @param away the peer ids of nodes that don't answer */
    async expectFile(root: CID, expected: Uint8Array, away: readonly string[] = []): Promise<void> {
      const session = open(root, away)
      const chunks: Uint8Array[] = []
      for await (const { digest, offset } of fileChunks(root, (cid, where) =>
        session.fetch({ cid, offset: where?.offset }),
      )) {
        chunks.push(await session.fetch({ cid: cidOf('chunk', digest.slice()), offset }))
      }
      session.close()
      expect(Buffer.concat(chunks).equals(expected)).toBe(true)
    },
  }
}
