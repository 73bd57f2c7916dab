/**
 * Chooses the nodes that will hold new files.
 *
 * Small files that are put one after the other get the same holders, so that they can share an extent. The
 * next group of files gets other holders. So many nodes share the copies, and help after a failure. Nodes
 * with more free space get more of them. Each further extent of a large file, and each erasure coded one, gets holders of
 * its own, and this node is only one of the candidates.
 */

import { type MonotonicClock, type Random, systemClock, systemRandom } from '../base/index.js'
import { type ErasureCode, sliceCount } from '../content/index.js'
import { copiesCount, EXTENT_BYTES, type Getter } from '../metadata/index.js'
import { type Disk, layoutOf, placeMore, type Scheme } from '../placement/index.js'
import type { WantedCopies } from './wanted-copies.js'

/** About as many small files as fit into one extent. */
const GROUP_FILES = 1024
/**
 * Interval at which the list of online nodes is renewed. Doing it for each small file would be too expensive.
 */
const CHECK_MS = 100
/** After a node has failed, other nodes are preferred for this long. */
const AVOIDED_MS = 60_000
/** The same for a node that was too slow once. It may only have been busy, and must fetch all that it misses. */
const SLOW_AVOIDED_MS = 1000
/** Each further time within a minute, it is avoided so much longer. */
const SLOW_FACTOR = 4
/** Nodes with a higher rank are chosen only if there are no others. */
const RANK = { good: 0, nearlyFull: 1, avoided: 2, offline: 3 } as const

/** A node of the cluster that may hold files. */
export interface ClusterNode {
  peerId: string
  /** For messages. Empty or missing if the node has none. */
  name?: string
  /** Its failure domain. Copies are spread over zones. */
  zone: string
  /** False for a part-time node, a witness or a node that is being drained: its copy doesn't count. Such a node is only in the list of its own puts. */
  isCounted: boolean
  /** Whether this node has a connection to it. */
  isOnline: boolean
  /** Set if it has lost contents of which the state still names it as the last holder. */
  hasLosses?: boolean
  /** Bytes that new files may use. Nodes with 0 are never chosen. */
  freeBytes: number
  capacityBytes: number
  /** Set only if the drive has an overflow vault: the bytes that files may use on this node, including those that they do. */
  roomBytes?: number
}

export interface ChosenHolder {
  peerId: string
  /**
   * False if the holder fetches the files after the commit, because it is offline, or avoided and not needed
   * for `copiesMin`.
   */
  isUsed: boolean
}

/** Files that get the same holders. */
export interface HolderGroup {
  /** The holders besides this node. */
  readonly holders: readonly ChosenHolder[]
  /** Whether the copy on this node counts. */
  readonly isSelfCounted: boolean
  /** Counts a file that gets these holders. Call it once for each file. */
  add(bytes: number): void
}

interface Group {
  /** The nodes among which the holders were chosen. */
  key: string
  holders: readonly ChosenHolder[]
  isSelfCounted: boolean
  /** The numbers of copies and zones that the policy asks for. */
  wanted: readonly number[]
  checkedMs: number
  files: number
  bytes: number
}

export interface HolderChoiceComponents {
  /** Returns all nodes of the cluster. */
  nodes(): readonly ClusterNode[]
  /** Returns the peer ids of the part-time nodes that are online and have room. @default none */
  partTimeNodes?: (() => readonly string[]) | undefined
  random?: Random
  clock?: MonotonicClock
}

export class HolderChoice {
  readonly #nodes: () => readonly ClusterNode[]
  /** The part-time nodes that fetch an extra copy of each new extent as soon as it is committed. */
  readonly partTimeNodes: () => readonly string[]
  readonly #random: Random
  readonly #clock: MonotonicClock
  readonly #peerId: string
  /** The time until which each node is avoided, by peer id. */
  readonly #avoided = new Map<string, number>()
  /** The last time that each node was avoided for being slow. */
  readonly #slow = new Map<string, { forMs: number; untilMs: number }>()
  #group: Group | undefined
  /** For each node, the bytes that were assigned to it since it last reported another free space. */
  readonly #assigned = new Map<string, { freeBytes: number; bytes: number }>()

  /** @param init.peerId this node, which holds all small files that are put here */
  constructor(
    {
      nodes,
      partTimeNodes = () => [],
      random = systemRandom,
      clock = systemClock,
    }: HolderChoiceComponents,
    { peerId }: { peerId: string },
  ) {
    this.#nodes = nodes
    this.partTimeNodes = partTimeNodes
    this.#random = random
    this.#clock = clock
    this.#peerId = peerId
  }

  /** The name of a node for messages, or else its peer id. */
  nameOf(peerId: string): string {
    return this.#nodes().find((node) => node.peerId === peerId)?.name || peerId
  }

  /** For a minute, other nodes are preferred to this one, which has failed. */
  avoid(peerId: string, forMs = AVOIDED_MS): void {
    this.#avoided.set(peerId, this.#clock.monotonicMs() + forMs)
    this.#group = undefined
  }

  /** Like {@link avoid}, for a node that was too slow: for a second, and for up to a minute if that repeats. */
  avoidSlow(peerId: string): void {
    const nowMs = this.#clock.monotonicMs()
    // All writes that ran meanwhile report the same pause.
    if ((this.#avoided.get(peerId) ?? nowMs) > nowMs) return
    const last = this.#slow.get(peerId)
    const isAgain = last !== undefined && nowMs < last.untilMs + AVOIDED_MS
    const forMs = isAgain ? Math.min(AVOIDED_MS, SLOW_FACTOR * last.forMs) : SLOW_AVOIDED_MS
    this.#slow.set(peerId, { forMs, untilMs: nowMs + forMs })
    this.avoid(peerId, forMs)
  }

  /** The smallest room among the nodes that are online. Undefined without an overflow vault. */
  roomBytes(): number | undefined {
    const rooms = this.#nodes().flatMap(({ roomBytes, isOnline }) => (isOnline && roomBytes) || [])
    return rooms.length === 0 ? undefined : Math.min(...rooms)
  }

  /** Whether this node may get new files, answers, and has room. */
  isGood(peerId: string): boolean {
    return this.#nodes().some((node) => node.peerId === peerId && this.#rankOf(node) === RANK.good)
  }

  /** Whether this node is connected to another one whose copies count. */
  isOnline(peerId: string): boolean {
    return this.#nodes().some((node) => node.peerId === peerId && node.isOnline)
  }

  /** Returns the best other node that is online and has room, for a file whose holders have failed. */
  spare(except: readonly string[]): string | undefined {
    const [best] = this.#nodes()
      .filter(({ peerId }) => peerId !== this.#peerId && !except.includes(peerId))
      .filter(({ isOnline, freeBytes }) => isOnline && freeBytes > 0)
      .sort((a, b) => this.#rankOf(a) - this.#rankOf(b) || b.freeBytes - a.freeBytes)
    return best?.peerId
  }

  /** Returns a function that counts the copies of a content on nodes that are online now. Only these may be promised to a user. */
  onlineCounter(): (state: Getter, fileId: Uint8Array) => number {
    const online = new Set(
      this.#nodes().flatMap(({ peerId, isOnline }) => (isOnline ? peerId : [])),
    )
    return (state, fileId) => copiesCount(state, fileId, (peerId) => online.has(peerId))
  }

  /**
   * Whether a content can be read from the online nodes that have lost nothing. A node names only a few of its losses.
   *
   * @param doubted the peer id of a further node that doesn't count
   */
  isIntact(state: Getter, fileId: Uint8Array, doubted?: string): boolean {
    const sound = this.#nodes().filter(
      ({ peerId, isOnline, hasLosses }) => isOnline && !hasLosses && peerId !== doubted,
    )
    return copiesCount(state, fileId, (peerId) => sound.some((node) => node.peerId === peerId)) > 0
  }

  /** Chooses the holders of the next file. Returns fewer than wanted if there are too few nodes. */
  next(wanted: WantedCopies): HolderGroup {
    const group = this.#groupFor(wanted)
    group.files++
    const add = (bytes: number) => {
      group.bytes += bytes
    }
    const { holders, isSelfCounted } = group
    return { holders, isSelfCounted, add }
  }

  /**
   * Chooses the holders of one large extent among all nodes whose copies count.
   *
   * @param code gives each slice a node, in their order
   * @returns fewer than wanted if there are too few nodes
   */
  spread({ copies, copiesMin, zones }: WantedCopies, code?: ErasureCode): ChosenHolder[] {
    this.#forgetAvoided()
    const needed = code?.data ?? 1
    const shards = code === undefined ? copies : sliceCount(code)
    const counted = this.#nodes().filter(({ isCounted }) => isCounted)
    const assigned = new Map(
      counted.map(({ peerId, freeBytes }) => {
        const before = this.#assigned.get(peerId)
        return [peerId, before?.freeBytes === freeBytes ? before : { freeBytes, bytes: 0 }]
      }),
    )
    const nodes = counted.map((node) => {
      // A node that may still have room stays a candidate, as the last one.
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

  #forgetAvoided(): void {
    const now = this.#clock.monotonicMs()
    for (const [peerId, untilMs] of this.#avoided) {
      if (untilMs <= now) this.#avoided.delete(peerId)
    }
  }

  #groupFor(wanted: WantedCopies): Group {
    const now = this.#clock.monotonicMs()
    const group = this.#group
    const numbers = [wanted.copies, wanted.copiesMin, wanted.zones ?? 0]
    const isOpen = group && group.files < GROUP_FILES && group.bytes < EXTENT_BYTES
    const isSame = isOpen && group.wanted.join() === numbers.join()
    if (isSame && now - group.checkedMs < CHECK_MS) return group
    this.#forgetAvoided()
    const nodes = this.#nodes()
    const key = nodes.map((node) => `${node.peerId} ${this.#rankOf(node)}`).join()
    if (isSame && group.key === key) {
      group.checkedMs = now
      return group
    }
    const isSelfCounted = nodes.every((node) => node.peerId !== this.#peerId || node.isCounted)
    const holders = this.#chooseOthers(nodes, wanted, isSelfCounted)
    this.#group = {
      key,
      wanted: numbers,
      holders,
      isSelfCounted,
      checkedMs: now,
      files: 0,
      bytes: 0,
    }
    return this.#group
  }

  #rankOf({ peerId, isOnline, freeBytes }: ClusterNode): number {
    if (!isOnline) return RANK.offline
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
    // This node gets every file, so it must count for exactly one copy. A huge free space has this effect.
    const space = { freeBytes: 1e18, capacityBytes: 1e18 }
    const own = diskOf({ peerId: this.#peerId, zone: self?.zone ?? '', ...space })
    const scheme = { shards: copies, needed: 1, ...(zones !== undefined && { zones }) }
    return this.#choose(others, scheme, copiesMin, isSelfCounted ? [own] : [])
  }

  /** @param usedMin avoided nodes get the chunks if fewer others than this do, counting `own` */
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
      for (const disk of placeMore(oneEach, held, number)) {
        const isNeeded = rank === RANK.avoided && held.length < usedMin
        const isUsed = rank < RANK.avoided || isNeeded
        chosen.push({ peerId: disk.node, isUsed })
        held.push(disk)
      }
    }
    return chosen
  }
}

function diskOf({
  peerId,
  zone,
  freeBytes,
  capacityBytes,
}: Omit<Disk, 'id' | 'node'> & { peerId: string }): Disk {
  return { id: peerId, node: peerId, zone, freeBytes, capacityBytes }
}
