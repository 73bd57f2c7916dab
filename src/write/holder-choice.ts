/**
 * Chooses the nodes that will hold new files.
 *
 * Consecutive small files get the same holders, so that they can share an extent. The next group of
 * files gets different holders, which spreads the copies over many nodes and lets all of them help
 * with recovery after a failure. Nodes with more free space receive more copies. Each additional
 * extent of a large file, and each erasure-coded extent, gets its own set of holders, for which
 * this node is just one of the candidates.
 */

import { type MonotonicClock, type Random, systemClock, systemRandom } from '../base/index.js'
import { type ErasureCode, sliceCount } from '../content/index.js'
import { copiesCount, EXTENT_BYTES, type Getter } from '../metadata/index.js'
import { type Disk, hasSpace, layoutOf, placeMore, type Scheme } from '../placement/index.js'
import type { WantedCopies } from './wanted-copies.js'

/**
 * Maximum number of files that get the same holders. This is roughly how many small files fit into
 * one extent.
 */
const GROUP_FILES = 1024
/**
 * Interval at which the list of online nodes is refreshed. Refreshing it for every small file would
 * be too expensive.
 */
const CHECK_MS = 100
/** Time, in milliseconds, for which new writes avoid a node that has failed. */
const AVOIDED_MS = 60_000
/**
 * Time, in milliseconds, for which new writes avoid a node that was too slow once. It is short
 * because the node may just have been busy, and it has to fetch everything that it misses.
 */
const SLOW_AVOIDED_MS = 1000
/**
 * Factor by which a slow node's avoidance period grows each time the node is slow again within a
 * minute.
 */
const SLOW_FACTOR = 4
/**
 * Preference ranks for choosing nodes, where lower is better. A node is chosen only if there are
 * not enough nodes with a better rank.
 */
const RANK = { good: 0, nearlyFull: 1, avoided: 2, awaited: 3, offline: 4 } as const

/** A cluster node that may hold files. */
export interface ClusterNode {
  peerId: string
  /** The node's name, for use in messages. Empty or missing if it has none. */
  name?: string
  /** The node's failure domain. Copies are spread across zones. */
  zone: string
  /**
   * Whether the node's copies count towards redundancy. False for a part-time node, a witness or a
   * node being drained. Such a node is listed only for its own puts.
   */
  isCounted: boolean
  /** Set if the node is meant to store only metadata. */
  isWitness?: boolean
  /** Whether the local node is connected to this node. */
  isOnline: boolean
  /**
   * Set for a protected disk of this machine that has not failed. Even if it is not online, it may
   * just be slow or starting, so a write waits for it rather than settle for fewer copies.
   */
  isAwaited?: boolean
  /** Set if the node has lost data of which it is still listed as the last holder. */
  hasLosses?: boolean
  /** Free space available for new files, in bytes. A node with 0 is never chosen. */
  freeBytes: number
  capacityBytes: number
  /**
   * Total space that files may use on this node, in bytes, including what they already use. Set
   * only if the drive has an overflow vault.
   */
  roomBytes?: number
}

export interface ChosenHolder {
  peerId: string
  /**
   * Whether the write sends data to this holder. False if the holder fetches it after the commit
   * instead, because it is offline, or is avoided or awaited and not needed to reach `copiesMin`.
   */
  isUsed: boolean
}

/** A group of files that get the same holders. */
export interface HolderGroup {
  /** The holders other than this node. */
  readonly holders: readonly ChosenHolder[]
  /** Whether the copy on this node counts towards redundancy. */
  readonly isSelfCounted: boolean
  /** Whether this node is meant to store only metadata. */
  readonly isSelfWitness: boolean
  /**
   * Adds bytes to the group's size. Once the group fills an extent, later files get new holders.
   */
  add(bytes: number): void
}

interface Group {
  /** Identifies the set of candidate nodes and ranks from which the holders were chosen. */
  key: string
  holders: readonly ChosenHolder[]
  isSelfCounted: boolean
  isSelfWitness: boolean
  /** The numbers of copies and zones that the policy requires, and the holders of a rewrite. */
  wanted: readonly (number | string)[]
  checkedMs: number
  files: number
  bytes: number
}

export interface HolderChoiceComponents {
  /** Returns all nodes of the cluster. */
  nodes(): readonly ClusterNode[]
  /**
   * Returns the peer ids of the part-time nodes that are online and have free space.
   * @default none
   */
  partTimeNodes?: (() => readonly string[]) | undefined
  /**
   * Returns the names of the full-time machines and protected disks that are online, but accept no
   * files because they are drained.
   * @default none
   */
  drainedNodes?: (() => readonly string[]) | undefined
  random?: Random
  clock?: MonotonicClock
}

/**
 * Chooses holders for new extents by zone, free space and health, and temporarily avoids nodes that
 * were slow or have failed. All writes on a node share one instance.
 */
export class HolderChoice {
  readonly #nodes: () => readonly ClusterNode[]
  /**
   * Returns the part-time nodes that fetch an extra copy of each new extent as soon as it is
   * committed.
   */
  readonly partTimeNodes: () => readonly string[]
  readonly #drainedNodes: () => readonly string[]
  readonly #random: Random
  readonly #clock: MonotonicClock
  readonly #peerId: string
  /** The time until which each node is avoided, by peer id. */
  readonly #avoided = new Map<string, number>()
  /** The most recent period for which each node was avoided for being slow. */
  readonly #slow = new Map<string, { forMs: number; untilMs: number }>()
  #group: Group | undefined
  /** The bytes assigned to each node since its reported free space last changed. */
  readonly #assigned = new Map<string, { freeBytes: number; bytes: number }>()

  /**
   * Creates the holder selection for one node.
   * @param init.peerId the peer id of this node, which holds a copy of every small file that is put
   *   through it
   */
  constructor(
    {
      nodes,
      partTimeNodes = () => [],
      drainedNodes = () => [],
      random = systemRandom,
      clock = systemClock,
    }: HolderChoiceComponents,
    { peerId }: { peerId: string },
  ) {
    this.#nodes = nodes
    this.partTimeNodes = partTimeNodes
    this.#drainedNodes = drainedNodes
    this.#random = random
    this.#clock = clock
    this.#peerId = peerId
  }

  /** Returns a node's name for use in messages, falling back to its peer id. */
  nameOf(peerId: string): string {
    return this.#nodes().find((node) => node.peerId === peerId)?.name || peerId
  }

  /**
   * Returns the name of a drained node, if enough nodes are online for `copies` but drains leave
   * too few of them.
   *
   * @param failed the peer ids of nodes that have failed, but may still be listed as online
   */
  drainPreventing(copies: number, failed: readonly string[] = []): string | undefined {
    const drained = this.#drainedNodes()
    const open = this.#open().filter(({ peerId }) => !failed.includes(peerId)).length
    return open < copies && open + drained.length >= copies ? drained[0] : undefined
  }

  /** Returns the name of an online node besides `holders`, if all such nodes are full. */
  fullPreventing(holders: readonly string[]): string | undefined {
    const others = this.#open().filter(({ peerId }) => !holders.includes(peerId))
    // With an overflow vault, a full node frees up space.
    const canTake = others.some((node) => hasSpace(node) || node.roomBytes !== undefined)
    return canTake ? undefined : others[0] && this.nameOf(others[0].peerId)
  }

  /** Checks whether this node has used up its space, so that it may be unable to store an extent. */
  isSelfFull(): boolean {
    const self = this.#nodes().find(({ peerId }) => peerId === this.#peerId)
    return self !== undefined && self.freeBytes < Math.min(EXTENT_BYTES, self.capacityBytes / 2)
  }

  /** Returns the number of nodes whose copies count towards redundancy, including offline ones. */
  countedNodes(): number {
    return this.#nodes().filter(({ isCounted }) => isCounted).length
  }

  #open(): ClusterNode[] {
    return this.#nodes().filter((node) => node.isCounted && isPresent(node))
  }

  /** Makes new writes avoid a node that has failed, by default for a minute. */
  avoid(peerId: string, forMs = AVOIDED_MS): void {
    this.#avoided.set(peerId, this.#clock.monotonicMs() + forMs)
    this.#group = undefined
  }

  /**
   * Avoids a node that was too slow (see {@link avoid}). This lasts one second at first, and backs
   * off up to a minute if the node keeps being slow.
   */
  avoidSlow(peerId: string): void {
    const nowMs = this.#clock.monotonicMs()
    // All concurrent writes report the same stall, so count it only once.
    if ((this.#avoided.get(peerId) ?? nowMs) > nowMs) return
    const last = this.#slow.get(peerId)
    const isAgain = last !== undefined && nowMs < last.untilMs + AVOIDED_MS
    const forMs = isAgain ? Math.min(AVOIDED_MS, SLOW_FACTOR * last.forMs) : SLOW_AVOIDED_MS
    this.#slow.set(peerId, { forMs, untilMs: nowMs + forMs })
    this.avoid(peerId, forMs)
  }

  /**
   * Returns the smallest capacity for files among the online nodes, in bytes. Returns undefined if
   * there is no overflow vault.
   */
  smallestCapacityBytes(): number | undefined {
    const rooms = this.#nodes().flatMap(({ roomBytes, isOnline }) => (isOnline && roomBytes) || [])
    return rooms.length === 0 ? undefined : Math.min(...rooms)
  }

  /**
   * Checks whether a node is a good choice for new files: it is online, is not being avoided, and
   * has enough free space.
   */
  isGood(peerId: string): boolean {
    return this.#nodes().some((node) => node.peerId === peerId && this.#rankOf(node) === RANK.good)
  }

  /** Checks whether the given node may hold files and is currently connected. */
  isOnline(peerId: string): boolean {
    return this.#nodes().some((node) => node.peerId === peerId && node.isOnline)
  }

  /** See {@link ClusterNode.isAwaited}. */
  isAwaited(peerId: string): boolean {
    return this.#nodes().some((node) => node.peerId === peerId && node.isAwaited)
  }

  /**
   * Chooses an online or awaited node with free space to replace a failed holder, excluding this
   * node and `except`. Returns undefined if there is none.
   *
   * @param options.mayBeFull allows a full node as a last resort, so that its refusal fails the write
   */
  spare(except: readonly string[], { mayBeFull = false } = {}): string | undefined {
    const [best] = this.#nodes()
      .filter(({ peerId }) => peerId !== this.#peerId && !except.includes(peerId))
      .filter((node) => isPresent(node) && (mayBeFull || node.freeBytes > 0))
      .sort(
        (a, b) =>
          Math.sign(b.freeBytes) - Math.sign(a.freeBytes) ||
          this.#rankOf(a) - this.#rankOf(b) ||
          b.freeBytes - a.freeBytes,
      )
    return best?.peerId
  }

  /**
   * Returns a function that counts an object's copies on the nodes that are currently online or
   * awaited. Only those copies may be reported to the user.
   */
  onlineCounter(): (state: Getter, fileId: Uint8Array) => number {
    const online = new Set(this.#nodes().flatMap((node) => (isPresent(node) ? node.peerId : [])))
    return (state, fileId) => copiesCount(state, fileId, (peerId) => online.has(peerId))
  }

  /**
   * Checks whether an object is readable from online nodes that have not lost any data. A node with
   * any loss is excluded entirely, because nodes report only a few of their losses.
   *
   * @param doubted the peer id of an additional node to exclude
   */
  isIntact(state: Getter, fileId: Uint8Array, doubted?: string): boolean {
    const sound = this.#nodes().filter(
      ({ peerId, isOnline, hasLosses }) => isOnline && !hasLosses && peerId !== doubted,
    )
    return copiesCount(state, fileId, (peerId) => sound.some((node) => node.peerId === peerId)) > 0
  }

  /**
   * Chooses the holders for the next file. Returns fewer than requested if there are not enough
   * nodes.
   */
  next(wanted: WantedCopies): HolderGroup {
    const group = this.#groupFor(wanted)
    group.files++
    const add = (bytes: number) => {
      group.bytes += bytes
    }
    const { holders, isSelfCounted, isSelfWitness } = group
    return { holders, isSelfCounted, isSelfWitness, add }
  }

  /**
   * Chooses the holders for one large extent from all nodes whose copies count towards redundancy.
   *
   * @param code if set, one node is chosen per slice, in slice order
   * @returns the holders, which are fewer than requested if there are not enough nodes
   */
  spread(wanted: WantedCopies, code?: ErasureCode): ChosenHolder[] {
    const { copies, copiesMin, zones } = wanted
    this.#forgetAvoided()
    const needed = code?.data ?? 1
    const shards = code === undefined ? copies : sliceCount(code)
    const counted = this.#candidates(wanted, shards).filter(({ isCounted }) => isCounted)
    const assigned = new Map(
      counted.map(({ peerId, freeBytes }) => {
        const before = this.#assigned.get(peerId)
        return [peerId, before?.freeBytes === freeBytes ? before : { freeBytes, bytes: 0 }]
      }),
    )
    const nodes = counted.map((node) => {
      // A node that may still have free space remains a candidate, with the lowest priority.
      const leftBytes = Math.max(1, node.freeBytes - assigned.get(node.peerId)!.bytes)
      return { ...node, freeBytes: Math.min(node.freeBytes, leftBytes) }
    })
    const scheme = { shards, needed, ...(zones !== undefined && { zones }) }
    const chosen = this.#choose(nodes, scheme, needed + copiesMin - 1)
    for (const { peerId } of chosen) {
      const { freeBytes, bytes } = assigned.get(peerId)!
      this.#assigned.set(peerId, { freeBytes, bytes: bytes + EXTENT_BYTES / needed })
    }
    return chosen
  }

  /** Returns the nodes, with no free space on those that a write must not choose. */
  #candidates({ inPlace }: WantedCopies, shards: number): readonly ClusterNode[] {
    const nodes = this.#nodes()
    const limitedTo = (isFit: (node: ClusterNode) => boolean) =>
      nodes.map((node) => ({ ...node, freeBytes: isFit(node) ? Math.max(1, node.freeBytes) : 0 }))
    const count = (isFit: (node: ClusterNode) => boolean) =>
      nodes.filter((node) => node.isCounted && node.isOnline && isFit(node)).length
    if (inPlace !== undefined) {
      // The old holders can make space, so other nodes that are nearly full are a last resort.
      const isSure = (node: ClusterNode) =>
        inPlace.holders.includes(node.peerId) || node.freeBytes >= EXTENT_BYTES
      return limitedTo(
        count(isSure) >= shards ? isSure : (node) => isSure(node) || node.freeBytes > 0,
      )
    }
    // With an overflow vault, a full node frees up space.
    if (nodes.some(({ roomBytes }) => roomBytes !== undefined)) return nodes
    // If too few nodes seem to have space, the write asks the full ones too. They may be able to
    // free some, and otherwise their refusal fails the write.
    return limitedTo(count(hasSpace) >= Math.min(2, shards) ? hasSpace : () => true)
  }

  #forgetAvoided(): void {
    const now = this.#clock.monotonicMs()
    for (const [peerId, untilMs] of this.#avoided) {
      if (untilMs <= now) this.#avoided.delete(peerId)
    }
  }

  #groupFor(wanted: WantedCopies): Group {
    const now = this.#clock.monotonicMs()
    const group = this.#group
    const numbers = [
      wanted.copies,
      wanted.copiesMin,
      wanted.zones ?? 0,
      ...(wanted.inPlace?.holders ?? []),
    ]
    const isOpen = group && group.files < GROUP_FILES && group.bytes < EXTENT_BYTES
    const isSame = isOpen && group.wanted.join() === numbers.join()
    if (isSame && now - group.checkedMs < CHECK_MS) return group
    this.#forgetAvoided()
    const nodes = this.#candidates(wanted, wanted.copies)
    const key = nodes.map((node) => `${node.peerId} ${this.#rankOf(node)}`).join()
    if (isSame && group.key === key) {
      group.checkedMs = now
      return group
    }
    const self = nodes.find(({ peerId }) => peerId === this.#peerId)
    const isSelfCounted = self?.isCounted ?? true
    const holders = this.#chooseOthers(nodes, wanted, isSelfCounted)
    this.#group = {
      key,
      wanted: numbers,
      holders,
      isSelfCounted,
      isSelfWitness: self?.isWitness ?? false,
      checkedMs: now,
      files: 0,
      bytes: 0,
    }
    return this.#group
  }

  #rankOf({ peerId, isOnline, isAwaited, freeBytes }: ClusterNode): number {
    if (!isOnline) return isAwaited ? RANK.awaited : RANK.offline
    if (this.#avoided.has(peerId)) return RANK.avoided
    return freeBytes < EXTENT_BYTES ? RANK.nearlyFull : RANK.good
  }

  #chooseOthers(
    nodes: readonly ClusterNode[],
    { copies, copiesMin, zones }: WantedCopies,
    isSelfCounted: boolean,
  ): ChosenHolder[] {
    const self = nodes.find(({ peerId }) => peerId === this.#peerId)
    const others = nodes.filter((node) => node !== self)
    // This node stores every file, so it must account for exactly one copy. Giving it a huge amount
    // of free space achieves that.
    const space = { freeBytes: 1e18, capacityBytes: 1e18 }
    const own = diskOf({ peerId: this.#peerId, zone: self?.zone ?? '', ...space })
    const scheme = { shards: copies, needed: 1, ...(zones !== undefined && { zones }) }
    return this.#choose(others, scheme, copiesMin, isSelfCounted ? [own] : [])
  }

  /**
   * Chooses holders for a redundancy scheme, going through the nodes from the best rank to the
   * worst.
   * @param usedMin avoided and awaited nodes are sent data only while fewer than this many holders,
   *   including `own`, have been chosen. An awaited node gets no slice, because the write can make
   *   full copies on the others instead of waiting
   */
  #choose(
    nodes: readonly ClusterNode[],
    scheme: Scheme,
    usedMin: number,
    own: readonly Disk[] = [],
  ): ChosenHolder[] {
    const held = [...own]
    const chosen: ChosenHolder[] = []
    const number = Math.floor(this.#random.next() * 2 ** 32)
    for (const rank of Object.values(RANK)) {
      const disks = nodes.filter((node) => this.#rankOf(node) === rank).map(diskOf)
      const layout = layoutOf([...own, ...disks], scheme)
      if (layout === undefined) continue
      const oneEach = { ...layout, limits: { ...layout.limits, perDisk: 1, perNode: 1 } }
      const isUsable = rank === RANK.avoided || (rank === RANK.awaited && scheme.needed === 1)
      for (const disk of placeMore(oneEach, held, number)) {
        const isNeeded = isUsable && held.length < usedMin
        const isUsed = rank < RANK.avoided || isNeeded
        chosen.push({ peerId: disk.node, isUsed })
        held.push(disk)
      }
    }
    return chosen
  }
}

function isPresent({ isOnline, isAwaited = false }: ClusterNode): boolean {
  return isOnline || isAwaited
}

function diskOf({
  peerId,
  zone,
  freeBytes,
  capacityBytes,
}: Omit<Disk, 'id' | 'node'> & { peerId: string }): Disk {
  return { id: peerId, node: peerId, zone, freeBytes, capacityBytes }
}
