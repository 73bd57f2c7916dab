/**
 * Compares the disks of all nodes with what the cluster promises. It reads the agreed state and the
 * simulated disks, and trusts no calculation of the product.
 */
import type { CID } from 'multiformats/cid'
import {
  cidOfBytes,
  type Digest,
  decodeStripeMap,
  digestKey,
  digestOf,
  fileChunks,
  formatCid,
  readSliceHead,
  type StripeMap,
  treeBlocks,
} from '../../../src/content/index.js'
import {
  type Command,
  contentOf,
  copiesWanted,
  type ExtentCoding,
  type ExtentNumber,
  type ExtentRecord,
  extentOf,
  extentWith,
  storedAs,
} from '../../../src/metadata/index.js'
import { textOfKey } from '../../../src/metadata/state-machine/keys.js'
import type { NamespaceState } from '../../metadata/namespace-support.js'
import { SimFailure } from '../world.js'
import { archive } from './chunks.js'
import type { SimNode } from './node.js'

/** A file that a put has reported as stored. */
export interface AcknowledgedFile {
  path: string
  cid: CID
  bytes: Uint8Array
  policy: string
  /** The number of nodes that could be lost at the last look, less those that were lost since. */
  margin: number
}

/** Bit n is set if node n has the chunk. */
type NodeMask = number

interface CodedExtent {
  /** The keys of the chunks that describe the stripes. */
  head: string[]
  /** The keys of the manifests that each slice contains. */
  manifests: Set<string>
  /** For the key of each chunk of data, the keys of its stripe, and how many of them restore it. */
  stripes: Map<string, { chunks: string[]; needed: number }>
}

/**
 * A block can be read from a node that has it, or be calculated from the head and enough chunks of
 * its stripe.
 */
interface Need {
  on: NodeMask
  stripe?: { head: NodeMask[]; chunks: NodeMask[]; needed: number }
}

export class Checker {
  readonly #state: NamespaceState
  /** For each content, the keys of its chunks and manifests. */
  readonly #blocks = new Map<string, readonly string[]>()
  readonly #maps = new Map<string, CodedExtent>()
  /** The keys of the chunks that were damaged on each node. They may have been replaced since. */
  readonly #damaged = new Map<string, Set<string>>()
  /** Files that no disk has any more. */
  readonly #givenUp = new Set<string>()
  /** Contents whose holders were lost before the cluster knew of them. */
  readonly #bornLost = new Set<string>()
  #onDisk = new Map<string, NodeMask>()
  /** The extents at an index of the log. */
  #extents: { index: number; found: [ExtentNumber, ExtentRecord, Uint8Array[]][] } | undefined
  #nodes: readonly SimNode[] = []

  constructor(state: NamespaceState) {
    this.#state = state
  }

  /** Flips a bit of a chunk on this node. */
  damage(node: SimNode, digest: Digest): void {
    node.chunks.store.damage(digest)
    const keys = this.#damaged.get(node.peerId) ?? new Set()
    this.#damaged.set(node.peerId, keys.add(digestKey(digest)))
  }

  /** Whether the disk has a chunk with a flipped bit that nobody has read yet. */
  hasUnnoticedDamage(node: SimNode): boolean {
    const keys = [...(this.#damaged.get(node.peerId) ?? [])]
    return keys.some((key) => node.chunks.store.peek(key) !== undefined && !this.#has(node, key))
  }

  /**
   * Call it when only this disk is left. The extents of the contents that it lacks are not expected
   * to be complete. These include contents whose put or removal was never answered.
   */
  async giveUpAllBut(left: SimNode): Promise<void> {
    const contents = this.extents().flatMap(([, , fileIds]) => {
      return fileIds.map((fileId) => ({ cid: cidOfBytes(fileId) }))
    })
    await this.look([left], contents)
    for (const { cid } of contents) {
      if (!this.isReadableFrom([left], { cid })) this.#givenUp.add(textOfKey(cid.bytes))
    }
    this.#extents = undefined
  }

  /**
   * Nodes may be lost after they have stored the bytes of a put, and before its command. No health
   * could count that file. Call this before the command, and the returned function after it, to
   * give up the new extents that are lost.
   */
  giveUpNewOn({ type }: Command, lost: readonly string[]): () => void {
    if (lost.length === 0 || (type !== 'put' && type !== 'addSegments')) return () => {}
    const before = new Set(this.#state.keys('c/'))
    return () => {
      for (const key of this.#state.keys('c/').filter((each) => !before.has(each))) {
        const record = extentWith(this.#state, Buffer.from(key.slice(2), 'latin1'))
        const isLost = copiesIn(record, lost) === 0 && copiesIn(record, []) > 0
        if (isLost) this.#bornLost.add(key.slice(2))
      }
      this.#extents = undefined
    }
  }

  wasBornLost({ cid }: { cid: CID }): boolean {
    if (this.#bornLost.size === 0) return false
    return storedAs(this.#state, cid.bytes).some((fileId) => this.#bornLost.has(textOfKey(fileId)))
  }

  /** Reads which chunks are on the disks of these nodes. */
  async look(nodes: readonly SimNode[], files: readonly { cid: CID }[]): Promise<void> {
    this.#nodes = nodes
    this.#onDisk = new Map()
    const all = new Set<string>()
    for (const { cid } of files) {
      const stored = storedAs(this.#state, cid.bytes)
      const slices = stored
        .flatMap((fileId) => this.#codingOf(fileId)?.slices ?? [])
        // A slice whose holder was left behind is on no disk yet.
        .filter((fileId) => archive.has(digestKey(digestOf(cidOfBytes(fileId)))))
      // Slices first, because no other block has the manifests of their contents.
      for (const fileId of [...slices, ...stored, cid.bytes]) {
        for (const key of this.#blocks.get(textOfKey(fileId)) ?? (await this.#load(fileId)))
          all.add(key)
      }
    }
    for (const [i, node] of nodes.entries()) {
      for (const key of all) {
        if (this.#has(node, key)) this.#onDisk.set(key, (this.#onDisk.get(key) ?? 0) | (1 << i))
      }
    }
  }

  /**
   * The number of these nodes that may be lost before one of the files can't be read. At most
   * `max`.
   */
  margin(
    nodes: readonly SimNode[],
    files: readonly AcknowledgedFile[],
    max: number,
  ): { margin: number; path: string } {
    const all = this.#maskOf(nodes)
    let worst = { margin: max, path: '' }
    for (const { path, cid } of files) {
      const needs = this.#needsOf(cid)
      for (let lost = 0; lost <= worst.margin; lost++) {
        const isSafe = subsets(all, lost).every((gone) => areMet(needs, all & ~gone))
        if (isSafe) continue
        worst = { margin: lost - 1, path: `${path} (${formatCid(cid)})` }
        break
      }
    }
    return worst
  }

  isReadableFrom(nodes: readonly SimNode[], { cid }: { cid: CID }): boolean {
    return areMet(this.#needsOf(cid), this.#maskOf(nodes))
  }

  /**
   * Like {@link margin}, but only with what these nodes must keep. They may have more by chance,
   * for example the whole copy that they gave up for a slice.
   */
  keptMargin(nodes: readonly SimNode[], file: AcknowledgedFile, max: number): number {
    const margins = storedAs(this.#state, file.cid.bytes).map((fileId) => {
      const record = extentWith(this.#state, fileId)
      if (record === undefined) return -1
      const holders = record.holders.filter(({ state }) => state !== 'pending').map((h) => h.peerId)
      const holding = nodes.filter(({ peerId }) => holders.includes(peerId))
      const gone = holders.filter((holder) => {
        const node = holding.find(({ peerId }) => peerId === holder)
        return node === undefined || !this.#hasSlices(node, record)
      })
      const { margin } = this.margin(holding, [{ ...file, cid: cidOfBytes(fileId) }], max)
      return Math.min(margin, copiesIn(record, gone) - 1)
    })
    return Math.min(...margins)
  }

  /** What is wrong with the segments of a file. Call {@link look} before. */
  segmentFault({ path, cid }: AcknowledgedFile): string | undefined {
    if (contentOf(this.#state, cid.bytes) === undefined) return undefined
    const stored = storedAs(this.#state, cid.bytes)
    if (stored.some((fileId) => extentWith(this.#state, fileId) === undefined)) {
      return `a segment of ${path} has no extent`
    }
    const known = [cid.bytes, ...stored].map((fileId) => this.#blocks.get(textOfKey(fileId)))
    // It was rewritten since the look.
    if (known.includes(undefined)) return undefined
    const [own, ...others] = known as string[][]
    const kept = new Set(others.flat())
    return own!.every((key) => kept.has(key)) ? undefined : `${path} has a block in no segment`
  }

  /**
   * Searches holders that are confirmed and lack something.
   *
   * @returns what the first one lacks
   */
  async lackOf(nodes: readonly SimNode[]): Promise<{ peerId: string; what: string } | undefined> {
    for (const node of nodes) {
      for (const [extent, record, contents] of this.extents()) {
        for (const holder of record.holders) {
          if (holder.peerId !== node.peerId || holder.state === 'pending') continue
          const missing = new Set(holder.missing.map((fileId) => textOfKey(fileId)))
          const placed =
            holder.slice === undefined ? contents : [record.coding!.slices[holder.slice]!]
          for (const fileId of placed) {
            if (missing.has(textOfKey(fileId))) continue
            const blocks = this.#blocks.get(textOfKey(fileId)) ?? (await this.#load(fileId))
            if (blocks.every((key) => this.#has(node, key))) continue
            const what = `${formatCid(cidOfBytes(fileId))} of extent ${extent}, where it is ${holder.state} (${holdersIn(record)})`
            return { peerId: node.peerId, what }
          }
        }
      }
    }
    return undefined
  }

  /**
   * Call it before a command is applied, and the returned function after it.
   *
   * @param nodes the number of nodes that can have copies
   * @param gone.removed nodes that are no longer members
   * @param gone.lost these, and members that are offline or permanently lost. A command may drop
   *   their copies
   * @returns what is wrong with the changes
   */
  beforeCommand(
    command: Command,
    nodes: number,
    { removed, lost }: { removed: readonly string[]; lost: readonly string[] },
  ): () => string | undefined {
    const extents =
      command.type === 'placeExtents' || command.type === 'confirmExtents'
        ? command.extents.map(({ extent }) => extent)
        : command.type === 'rewriteExtent'
          ? [command.extent]
          : []
    const records = extents.map((extent) => extentOf(this.#state, extent))
    const before = records.map((record) => copiesIn(record, lost))
    const outdated =
      command.type === 'placeExtents'
        ? command.extents.filter(({ version }, i) => records[i]?.version !== version)
        : []
    return () => {
      const lacking = extents.find((extent, i) => {
        const record = extentOf(this.#state, extent)
        if (record === undefined) return false
        return copiesIn(record, removed) < Math.min(before[i]!, enough(record), Math.max(1, nodes))
      })
      if (lacking !== undefined) {
        const [was, is] = [records[extents.indexOf(lacking)], extentOf(this.#state, lacking)]
        return `extent ${lacking} has lost a copy by ${command.type}: ${holdersIn(was)}, now ${holdersIn(is)}`
      }
      const changed = outdated.find(({ extent }) => {
        return extentOf(this.#state, extent)?.version !== records[extents.indexOf(extent)]?.version
      })
      return changed && `extent ${changed.extent} was changed by a plan from an old view`
    }
  }

  /**
   * All extents with their contents, without slices and without those that can't be completed any
   * more.
   */
  extents(): [ExtentNumber, ExtentRecord, Uint8Array[]][] {
    const index = this.#state.appliedIndex
    if (this.#extents?.index !== index) this.#extents = { index, found: this.#readExtents() }
    return this.#extents.found
  }

  #readExtents(): [ExtentNumber, ExtentRecord, Uint8Array[]][] {
    const found = new Map<ExtentNumber, Uint8Array[]>()
    for (const key of this.#state.keys('c/')) {
      const fileId = Buffer.from(key.slice(2), 'latin1')
      const content = contentOf(this.#state, fileId)!
      if (content.extent === undefined || content.policies[0]?.policy === 'slice') continue
      found.set(content.extent, [...(found.get(content.extent) ?? []), fileId])
    }
    const isLost = (name: string) => this.#givenUp.has(name) || this.#bornLost.has(name)
    return [...found]
      .filter(([, fileIds]) => !fileIds.map(textOfKey).some(isLost))
      .map(([extent, fileIds]) => [extent, extentOf(this.#state, extent)!, fileIds])
  }

  /** Whether the chunk is on the disk of this node, and is intact. */
  #has({ peerId, chunks }: SimNode, key: string): boolean {
    const bytes = chunks.store.peek(key)
    if (bytes === undefined) return false
    return !this.#damaged.get(peerId)?.has(key) || Buffer.compare(bytes, archive.get(key)!) === 0
  }

  /**
   * Whether the node has all blocks of its slices. Chunks that other nodes have by chance can hide
   * a lack.
   */
  #hasSlices(node: SimNode, { holders, coding }: ExtentRecord): boolean {
    return holders.every(({ peerId, state, slice }) => {
      if (peerId !== node.peerId || state === 'pending' || slice === undefined) return true
      const blocks = this.#blocks.get(textOfKey(coding!.slices[slice]!)) ?? []
      return blocks.every((key) => this.#has(node, key))
    })
  }

  #codingOf(fileId: Uint8Array): ExtentCoding | undefined {
    return extentWith(this.#state, fileId)?.coding
  }

  #maskOf(nodes: readonly SimNode[]): NodeMask {
    return nodes.reduce((mask, node) => mask | (1 << this.#nodes.indexOf(node)), 0)
  }

  /** What must be there for a file to be read, according to the last look. */
  #needsOf(cid: CID): Need[] {
    return storedAs(this.#state, cid.bytes).flatMap((fileId) => {
      const on = (key: string) => this.#onDisk.get(key) ?? 0
      const blocks = this.#blocks.get(textOfKey(fileId)) ?? []
      const coding = this.#codingOf(fileId)
      const found = coding && this.#mapOf(coding)
      if (found === undefined) return blocks.map((key) => ({ on: on(key) }))
      const head = found.head.map(on)
      return blocks.map((key) => {
        if (found.manifests.has(key))
          return { on: on(key), stripe: { head, chunks: [], needed: 0 } }
        // No slice restores a block that is in no stripe.
        const { chunks = [], needed = 1 } = found.stripes.get(key) ?? {}
        return { on: on(key), stripe: { head, chunks: chunks.map(on), needed } }
      })
    })
  }

  #mapOf({ slices }: ExtentCoding): CodedExtent | undefined {
    return slices.map((fileId) => this.#maps.get(textOfKey(fileId))).find(Boolean)
  }

  async #load(fileId: Uint8Array): Promise<readonly string[]> {
    const name = textOfKey(fileId)
    const cid = cidOfBytes(fileId)
    const load = async (block: CID) => {
      const bytes = archive.get(digestKey(digestOf(block)))
      if (bytes !== undefined) return bytes
      throw new SimFailure('confirmed', `no disk has ever had a manifest of ${formatCid(cid)}`)
    }
    const blocks: string[] = []
    for await (const { digest } of treeBlocks(cid, load)) blocks.push(digestKey(digest))
    this.#blocks.set(name, blocks)
    const content = contentOf(this.#state, fileId)
    if (content?.policies[0]?.policy === 'slice') {
      const head: string[] = []
      for await (const { digest } of fileChunks(cid, load)) head.push(digestKey(digest))
      const map = decodeStripeMap(archive.get(head[1]!)!)
      const { blocks: inAll } = await readSliceHead(cid, load)
      for (const [key, bytes] of inAll) archive.set(key, bytes)
      const manifests = new Set(inAll.keys())
      this.#maps.set(name, { stripes: stripesOf(map), head: head.slice(1, 3), manifests })
    }
    return blocks
  }
}

function areMet(needs: readonly Need[], from: NodeMask): boolean {
  const has = (on: NodeMask) => (on & from) !== 0
  return needs.every(({ on, stripe }) => {
    if (has(on)) return true
    return stripe?.head.every(has) === true && stripe.chunks.filter(has).length >= stripe.needed
  })
}

function stripesOf({ chunks, parity, code }: StripeMap): CodedExtent['stripes'] {
  const stripes: CodedExtent['stripes'] = new Map()
  for (const [at, digests] of parity.entries()) {
    const data = chunks.slice(at * code.data, (at + 1) * code.data).map((c) => digestKey(c.digest))
    const stripe = { chunks: [...data, ...digests.map(digestKey)], needed: data.length }
    for (const key of data) if (!stripes.has(key)) stripes.set(key, stripe)
  }
  return stripes
}

/**
 * The number of nodes that must be lost before the extent can't be read, according to the state.
 */
function copiesIn(record: ExtentRecord | undefined, gone: readonly string[]): number {
  const complete = (record?.holders ?? []).filter(
    ({ state, peerId }) => state !== 'pending' && !gone.includes(peerId),
  )
  return Math.max(0, complete.length - (record?.coding?.needed ?? 1) + 1)
}

/** For example `default on n0 confirmed, n1 pending`. */
function holdersIn(record: ExtentRecord | undefined): string {
  const holders = record?.holders.map(({ peerId, state, slice }) => {
    return [peerId, state, ...(slice === undefined ? [] : [`slice ${slice}`])].join(' ')
  })
  return `${record?.policies.map(({ policy }) => policy).join('+')} on ${holders?.join(', ')}`
}

function enough({ policies, coding }: ExtentRecord): number {
  if (coding !== undefined) return coding.slices.length - coding.needed + 1
  return copiesWanted(policies.map(({ policy }) => policy))
}

/** All ways to take `count` bits of a mask. */
function subsets(mask: NodeMask, count: number): NodeMask[] {
  if (count === 0) return [0]
  const found: NodeMask[] = []
  for (let bit = 1; bit <= mask; bit <<= 1) {
    if ((mask & bit) === 0) continue
    // Larger bits only, so that no subset comes twice.
    const others = subsets(mask & ~(2 * bit - 1), count - 1)
    for (const other of others) found.push(other | bit)
  }
  return found
}
