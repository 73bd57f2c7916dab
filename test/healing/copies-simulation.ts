/**
 * A cluster in memory. The planner, the health and the commands are real. Nodes are sets of extents
 * that they have on disk. One step is ten seconds.
 */

import { type FilesHealth, filesHealth } from '../../src/healing/copies/health.js'
import { type CopyMember, copyMembers } from '../../src/healing/copies/members.js'
import { nextPlacements } from '../../src/healing/copies/next-extents.js'
import {
  copiesWanted,
  ExtentIndex,
  type ExtentNumber,
  type ExtentPlacement,
  type ExtentRecord,
  extentOf,
  type NodeRecord,
  verifyingHolder,
} from '../../src/metadata/index.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from '../metadata/namespace-support.js'
import { Rng } from '../sim/random.js'

/** Deliberate bugs of the simulated code. */
export type Bug =
  | 'releasesEarly'
  | 'confirmsEarly'
  | 'countsPending'
  | 'countsSilent'
  | 'forgetsLosses'
  | 'neverReplaces'
  | 'drainsAtOnce'
  | 'trustsSilentNodes'

interface SimNode {
  record: NodeRecord
  /** The extents on its disk, with the number of contents that each one had. */
  disk: Map<ExtentNumber, number>
}

const STEPS = 60
const STEP_MS = 10_000
const GRACE_MS = 60_000
const MIB = 2 ** 20
/** Extents that a node can fetch in one step. */
const FETCHES = 3
/** Limits the steps of the recovery. Making all copies needs far fewer. */
const SETTLE_STEPS = 400

export class CopiesSimulation {
  readonly #random: Rng
  readonly #bug: Bug | undefined
  readonly #state = new NamespaceState()
  readonly #index = new ExtentIndex()
  readonly #nodes = new Map<string, SimNode>()
  /** Nodes that are permanently lost, but have not been removed from the cluster yet. */
  readonly #lost = new Map<string, NodeRecord>()
  readonly #files: string[] = []
  /** A cache of all extents. It is valid until the next command. */
  #cached: Map<ExtentNumber, ExtentRecord> | undefined
  #nowMs = 0
  #names = 0

  constructor(seed: number, bug?: Bug) {
    this.#random = new Rng(seed, 'copies')
    this.#bug = bug
    for (let count = this.#random.between(1, 7); count > 0; count--) this.#join()
  }

  /** @returns the first broken promise */
  run(): string | undefined {
    for (let step = 0; step < STEPS; step++) {
      const broken = this.#act() ?? this.#work()
      if (broken !== undefined) return `step ${step}: ${broken}`
    }
    return this.#settle()
  }

  /** One random event. */
  #act(): string | undefined {
    const random = this.#random
    if (random.below(40) === 0) this.#lost.clear()
    const running = this.#all('online')
    const node = running[random.below(running.length)]
    const what = random.below(12)
    if (what < 4 && node !== undefined) this.#put(node)
    else if (what === 4) this.#remove()
    else if (what === 5) return this.#lose()
    else if (what === 6 && node !== undefined) this.#setState(node, 'offline')
    else if (what < 9) for (const away of this.#all('offline')) this.#setState(away, 'online')
    else if (what === 9 && this.#nodes.size < 9) this.#join()
    else if (what === 10 && node !== undefined) this.#drain(node)
    else if (what === 11 && node !== undefined && this.#health().failuresTolerated > 0)
      this.#wipe(node)
    return undefined
  }

  /** All nodes and the leader do their part, then everything is checked. */
  #work(): string | undefined {
    this.#nowMs += STEP_MS
    const members = this.#members()
    const extents = nextPlacements({ members, index: this.#index, state: this.#state })
    if (this.#bug === 'trustsSilentNodes') this.#releaseDrained(extents)
    if (extents.length > 0) this.#execute({ type: 'placeExtents', extents })
    if (this.#bug === 'trustsSilentNodes') this.#confirmUnasked()
    for (const node of this.#all('online')) {
      this.#fetch(node)
      this.#collect(node)
    }
    return this.#check()
  }

  /**
   * Releases a drained node as soon as there is any other holder, whether that one answers or not.
   */
  #releaseDrained(extents: ExtentPlacement[]): void {
    const isDrained = (peerId: string) => this.#nodes.get(peerId)?.record.draining === true
    for (const [extent, { version, holders }] of this.#extents()) {
      const peerIds = holders.map(({ peerId }) => peerId)
      const others = peerIds.filter((peerId) => !isDrained(peerId))
      const isPlanned = extents.some((each) => each.extent === extent)
      if (isPlanned || others.length === 0 || others.length === peerIds.length) continue
      extents.push({ extent, version, holders: others })
    }
  }

  /** Confirms in the name of the holders that should read their copies first. */
  #confirmUnasked(): void {
    for (const [extent, { version, holders }] of this.#extents()) {
      const { peerId } = verifyingHolder(holders) ?? {}
      if (peerId !== undefined)
        this.#execute({ type: 'confirmExtents', peerId, extents: [{ extent, version }] })
    }
  }

  #check(): string | undefined {
    const { failuresTolerated } = this.#health()
    const real = this.#reallyTolerated()
    return failuresTolerated > real
      ? `${failuresTolerated} nodes may fail, but really ${real}`
      : undefined
  }

  /** Counts only the extents on the disks of running nodes. */
  #reallyTolerated(): number {
    const running = this.#all('online')
    let failuresTolerated = running.length - 1
    for (const [extent, { contents }] of this.#extents()) {
      const copies = running.filter(({ disk }) => (disk.get(extent) ?? 0) >= contents)
      failuresTolerated = Math.min(failuresTolerated, copies.length - 1)
    }
    return failuresTolerated
  }

  /** The faults stop. Then every file must get all its copies, and drained nodes must be empty. */
  #settle(): string | undefined {
    for (const node of this.#all('offline')) this.#setState(node, 'online')
    // With enough other nodes, lost ones must be replaced even if nobody removes them from the
    // cluster.
    const staying = this.#all('online').filter(({ record }) => !record.draining).length
    const wanted = [...this.#extents().values()].map((extent) => copiesWanted(policiesOf(extent)))
    if (wanted.some((copies) => copies > staying)) this.#lost.clear()
    if (this.#reallyTolerated() < 0 && this.#files.length > 0) return 'a file is lost'
    let left: string | undefined
    for (let step = 0; step < SETTLE_STEPS; step++) {
      const broken = this.#work()
      if (broken !== undefined) return `while nothing fails: ${broken}`
      left = this.#unfinished()
      if (left === undefined) return undefined
    }
    return `never finished: ${left}`
  }

  #unfinished(): string | undefined {
    const members = [...this.#members().values()]
    const staying = members.filter(({ leaves, answers }) => answers && !leaves)
    for (const [extent, record] of this.#extents()) {
      const { holders } = record
      const wanted = Math.min(copiesWanted(policiesOf(record)), staying.length || 1)
      const isDone =
        holders.length === wanted && holders.every((each) => each.state === 'confirmed')
      if (!isDone) return `extent ${extent} has ${JSON.stringify(holders)}, not ${wanted} copies`
    }
    const { underReplicated } = this.#health()
    return underReplicated === 0 ? undefined : `${underReplicated} extents are shown as endangered`
  }

  #put({ record }: SimNode): void {
    const name = `file ${this.#names++}`
    const random = this.#random
    const policy = ['default', 'default', '1-copies', '2-copies', '5-copies'][random.below(5)]!
    const sizeBytes =
      random.below(2) === 0 ? random.between(1, 1000) : random.between(60, 300) * MIB
    const content = { kind: 'file' as const, fileId: fileId(name), sizeBytes, policy }
    this.#execute({ type: 'openTransaction', holder: record.peerId, ttlMs: 1000 })
    const items = [{ place: place(`/${name}`), content, attributes: ATTRIBUTES }]
    this.#execute({ type: 'put', transactionId: this.#state.appliedIndex, items, closes: true })
    this.#files.push(name)
    // It had the bytes on disk before it said so.
    const { disk } = this.#nodes.get(record.peerId)!
    for (const [extent, { contents, version }] of this.#extents()) {
      if (version === this.#state.appliedIndex) disk.set(extent, contents)
    }
  }

  #remove(): void {
    const [name] = this.#files.splice(this.#random.below(this.#files.length || 1), 1)
    if (name !== undefined) {
      this.#execute({ type: 'remove', place: place(`/${name}`), recursive: false })
    }
  }

  /** Permanently destroys as many nodes as `status` allows. */
  #lose(): string | undefined {
    const { failuresTolerated } = this.#health()
    const running = this.#all('online')
    const count = Math.min(failuresTolerated, running.length - 1, this.#random.between(1, 2))
    if (count < 1) return undefined
    for (let left = count; left > 0; left--) {
      const [lost] = running.splice(this.#random.below(running.length), 1)
      this.#nodes.delete(lost!.record.peerId)
      // The cluster sees it as silent. Some are removed from the cluster later, others never.
      this.#lost.set(lost!.record.peerId, {
        ...lost!.record,
        state: 'offline',
        stateSinceMs: this.#nowMs,
      })
    }
    const real = this.#reallyTolerated()
    return real < 0
      ? `a file can't be read after the loss of ${count} of ${failuresTolerated} nodes`
      : undefined
  }

  /**
   * The disk of a running node is replaced. The node reports the lost extents before the next
   * event.
   */
  #wipe({ record, disk }: SimNode): void {
    const { peerId } = record
    const extents = [...disk.keys()].filter((extent) => this.#extents().has(extent))
    disk.clear()
    if (this.#bug !== 'forgetsLosses' && extents.length > 0) {
      this.#execute({ type: 'unconfirmExtents', peerId, extents })
    }
  }

  #drain({ record, disk }: SimNode): void {
    const isFirst = this.#all('online').every((each) => !each.record.draining)
    this.#nodes.get(record.peerId)!.record = { ...record, draining: !record.draining && isFirst }
    if (this.#bug === 'drainsAtOnce') disk.clear()
  }

  #fetch({ record, disk }: SimNode): void {
    const { peerId } = record
    const found: { extent: ExtentNumber; version: number }[] = []
    for (const [extent, { holders, contents, version }] of this.#extents()) {
      const isPending = holders.some((each) => each.peerId === peerId && each.state === 'pending')
      if (!isPending && verifyingHolder(holders)?.peerId !== peerId) continue
      const sources = this.#all('online').filter((each) => (each.disk.get(extent) ?? 0) >= contents)
      if (sources.length === 0) continue
      if (this.#bug !== 'confirmsEarly') disk.set(extent, contents)
      found.push({ extent, version })
      if (found.length === FETCHES) break
    }
    if (found.length > 0) this.#execute({ type: 'confirmExtents', peerId, extents: found })
  }

  /** Frees extents that the state doesn't place on the node. */
  #collect({ record, disk }: SimNode): void {
    for (const extent of disk.keys()) {
      const holders = this.#extents().get(extent)?.holders
      const own = holders?.find(({ peerId }) => peerId === record.peerId)
      if (own === undefined || (this.#bug === 'releasesEarly' && own.state === 'leaving')) {
        disk.delete(extent)
      }
    }
  }

  #join(): void {
    const peerId = `n${this.#names++}`
    const record: NodeRecord = {
      peerId,
      incarnation: 1,
      name: '',
      zone: '',
      addrs: [],
      state: 'online',
      stateSinceMs: this.#nowMs,
      joinedAtMs: this.#nowMs,
      wantedRole: 'auto',
      leaving: false,
      draining: false,
      kind: 'full-time',
      capacityBytes: 0,
      isNameSet: false,
      isZoneSet: false,
      macs: [],
    }
    this.#nodes.set(peerId, { record, disk: new Map() })
  }

  #setState(node: SimNode, state: 'online' | 'offline'): void {
    node.record = { ...node.record, state, stateSinceMs: this.#nowMs }
  }

  #all(state: 'online' | 'offline'): SimNode[] {
    return [...this.#nodes.values()].filter(({ record }) => record.state === state)
  }

  #members(): Map<string, CopyMember> {
    return copyMembers({
      records: [...this.#nodes.values()]
        .map(({ record }) => record)
        .concat([...this.#lost.values()]),
      voters: new Set(this.#nodes.keys()),
      reportOf: () => ({ freeBytes: 1e12, capacityBytes: 2e12 }),
      nowMs: this.#nowMs,
      graceMs: this.#bug === 'neverReplaces' ? Number.POSITIVE_INFINITY : GRACE_MS,
    })
  }

  #health(): FilesHealth {
    const members = this.#members()
    if (this.#bug === 'countsSilent') for (const each of members.values()) each.answers = true
    const groups = this.#index.groups().map((group) => {
      if (this.#bug !== 'countsPending') return group
      const holders = group.holders.map((each) => ({ ...each, state: 'confirmed' as const }))
      return { ...group, holders }
    })
    return filesHealth({ groups, members, rateBytesPerSecond: 0 })
  }

  #extents(): ReadonlyMap<ExtentNumber, ExtentRecord> {
    if (this.#cached === undefined) {
      const all = this.#index.extentsIn(new Set(this.#index.groups()), Number.POSITIVE_INFINITY)
      this.#cached = new Map(all.map((extent) => [extent, extentOf(this.#state, extent)!]))
    }
    return this.#cached
  }

  #execute(command: Parameters<NamespaceState['run']>[0]): void {
    this.#state.run(command)
    this.#index.update(this.#state.written, this.#state)
    this.#cached = undefined
  }
}

function policiesOf({ policies }: ExtentRecord): string[] {
  return policies.map(({ policy }) => policy)
}
