/** Members for the tests of copies, and a cluster of them. */

import type { CopyMember } from '../../src/healing/copies/members.js'
import { nextPlacements } from '../../src/healing/copies/next-extents.js'
import {
  contentOf,
  EXTENT_BYTES,
  ExtentIndex,
  extentOf,
  verifyingHolder,
} from '../../src/metadata/index.js'
import {
  ATTRIBUTES,
  fileId,
  NamespaceState,
  place,
  slicesAt,
} from '../metadata/namespace-support.js'

/** A member that works and has as much space as all others, except for what is given. */
export function member(peerId: string, facts: Partial<CopyMember> = {}): CopyMember {
  return {
    peerId,
    name: peerId,
    zone: '',
    kind: 'full-time',
    answers: true,
    keeps: true,
    leaves: false,
    takes: true,
    votes: true,
    graceLeftMs: 0,
    freeBytes: 1e12,
    capacityBytes: 2e12,
    ...facts,
  }
}

/** A cluster whose nodes confirm what they must hold when `settle` is called. */
export class TestCopies {
  readonly state = new NamespaceState()
  readonly index = new ExtentIndex()
  readonly members = new Map<string, CopyMember>()

  constructor(peerIds: string) {
    for (const peerId of peerIds) this.set(peerId)
  }

  set(peerId: string, facts: Partial<CopyMember> = {}): void {
    this.members.set(peerId, member(peerId, facts))
  }

  lose(peerId: string): void {
    this.set(peerId, { answers: false, keeps: false, takes: false })
  }

  run(command: Parameters<NamespaceState['run']>[0]): void {
    this.state.run(command)
    this.index.update(this.state.written, this.state)
  }

  /** Puts these bytes as files of up to one extent each. The first one has the name. */
  put(name: string, totalBytes: number, holder: string, policy = 'default'): void {
    for (let at = 0; at < totalBytes; at += EXTENT_BYTES) {
      this.#put(
        at === 0 ? name : `${name} ${at}`,
        Math.min(EXTENT_BYTES, totalBytes - at),
        holder,
        policy,
      )
    }
  }

  /**
   * Gives the extent of a file one slice on each of these nodes. @returns the number of the extent
   */
  slice(name: string, peerIds: string, needed: number): number {
    const extent = contentOf(this.state, fileId(name))!.extent!
    const { version, sizeBytes } = extentOf(this.state, extent)!
    const written = slicesAt(peerIds, needed, { name, sizeBytes: sizeBytes / needed })
    this.run({ type: 'openTransaction', holder: peerIds[0]!, ttlMs: 1000 })
    this.run({
      type: 'rewriteExtent',
      transactionId: this.state.appliedIndex,
      extent,
      version,
      written,
    })
    return extent
  }

  #put(name: string, sizeBytes: number, holder: string, policy: string): void {
    this.run({ type: 'openTransaction', holder, ttlMs: 1000 })
    const content = { kind: 'file' as const, fileId: fileId(name), sizeBytes, policy }
    const items = [{ place: place(`/${name}`), content, attributes: ATTRIBUTES }]
    this.run({ type: 'put', transactionId: this.state.appliedIndex, items, closes: true })
  }

  /** @returns the number of extents that were placed */
  look(): number {
    const { members, index, state } = this
    const extents = nextPlacements({ members, index, state })
    if (extents.length > 0) this.run({ type: 'placeExtents', extents })
    return extents.length
  }

  /** Nodes that answer confirm what they must hold. */
  confirm(): void {
    for (const { peerId, answers } of this.members.values()) {
      if (!answers) continue
      const all = this.index.extentsIn(new Set(this.index.groups()), 1000)
      const extents = all.flatMap((extent) => {
        const { version, holders } = extentOf(this.state, extent)!
        const isPending = holders.some((each) => each.peerId === peerId && each.state === 'pending')
        return isPending || verifyingHolder(holders)?.peerId === peerId ? [{ extent, version }] : []
      })
      if (extents.length > 0) this.run({ type: 'confirmExtents', peerId, extents })
    }
  }

  /** The numbers of extents by their holders, and `?` if some of these are pending. */
  shown(): Record<string, number> {
    const found: Record<string, number> = {}
    for (const { holders, extents } of this.index.groups()) {
      const isPending = holders.some(({ state }) => state !== 'confirmed')
      const text = holders.map(({ peerId }) => peerId).join('') + (isPending ? '?' : '')
      found[text] = (found[text] ?? 0) + extents
    }
    return found
  }
}
