// @module-tag slow
/**
 * Random households with the real planner, balancer, health and commands: a server with one member
 * for each disk, spares that sleep, and sometimes a second full-time machine. Disks and machines
 * are destroyed whenever the health allows it, and a complete spare takes over. A checker that
 * knows only the disks compares them with what was promised.
 */
import { expect, test } from 'vitest'
import { nextMoves } from '../../src/healing/copies/balance.js'
import { filesHealth } from '../../src/healing/copies/health.js'
import { copyMembers } from '../../src/healing/copies/members.js'
import { nextPlacements } from '../../src/healing/copies/next-extents.js'
import { bytesMissingOn } from '../../src/healing/copies/spare-plan.js'
import {
  ExtentIndex,
  type ExtentRecord,
  extentOf,
  machineOf,
  mustConfirm,
  type NodeRecord,
  WRITABLE_LEVEL,
} from '../../src/metadata/index.js'
import { newNode } from '../../src/metadata/members/index.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from '../metadata/namespace-support.js'
import { Rng } from '../sim/random.js'

const SEEDS = Number(process.env.DPS_SIM_SEEDS ?? 30)
const STEPS = 80
const STEP_MS = 10_000
const MIB = 2 ** 20

const BUGS = {
  ignoresMachines: 'two disks of one machine count as two machines',
  dropsSpareSlices: 'a spare that has taken over loses its extra slices',
  countsPendingSpare: 'a spare counts as complete before it has fetched the files',
}
type Bug = keyof typeof BUGS

interface Member {
  record: NodeRecord
  /** `extent/slice`, or `extent/undefined` for a whole copy. */
  disk: Set<string>
}

class Household {
  readonly #random: Rng
  readonly #bug: Bug | undefined
  readonly #state = new NamespaceState()
  readonly #index = new ExtentIndex()
  #members: Member[] = []
  #nowMs = 0
  #names = 0

  constructor(seed: number, bug?: Bug) {
    const random = new Rng(seed, 'machines')
    this.#random = random
    this.#bug = bug
    this.#execute({ type: 'raiseLevel', level: WRITABLE_LEVEL })
    const disks = random.between(1, 4)
    this.#add({ peerId: 'server', kind: disks > 1 && random.chance(0.7) ? 'witness' : 'full-time' })
    for (let at = 0; at < disks; at++) this.#add({ machine: 'server' })
    for (let spares = random.below(3); spares > 0; spares--) this.#add({ kind: 'part-time' })
    if (random.chance(0.3)) this.#add({})
  }

  /** @returns the first broken promise */
  run(): string | undefined {
    for (let step = 0; step < STEPS + 100; step++) {
      if (step < STEPS) this.#act()
      else for (const member of this.#members) this.#set(member, { state: 'online' })
      this.#work()
      const broken = this.#check()
      if (broken !== undefined) return `step ${step}: ${broken}`
    }
    const incomplete = this.#spares().find((spare) => !this.#isReadableFrom([spare]))
    if (incomplete) return `the spare ${incomplete.record.peerId} never got everything`
    const storing = this.#members.filter(({ record }) => record.kind === 'full-time').length
    const isProtected = storing < 3 || this.#health().failuresTolerated > 0
    return isProtected ? undefined : 'the drive never healed'
  }

  #act(): void {
    const random = this.#random
    const { failuresTolerated, survivesMachine } = this.#health()
    const spare = random.pick(this.#spares())
    const what = random.below(20)
    if (what < 9) this.#put()
    else if (what < 14 && spare) {
      this.#set(spare, { state: spare.record.state === 'online' ? 'offline' : 'online' })
    } else if (what < 17 && failuresTolerated > 0) {
      const lost = random.pick(this.#members.filter(({ record }) => record.machine))
      if (lost === undefined) return
      this.#members = this.#members.filter((each) => each !== lost)
      this.#add({ machine: 'server' })
    } else if (what === 17 && survivesMachine && random.chance(0.3)) {
      this.#members = this.#members.filter(({ record }) => machineOf(record) !== 'server')
    } else if (what === 18 && spare && this.#isComplete(spare) && random.chance(0.3)) {
      this.#members = [spare]
      this.#set(spare, { kind: 'full-time', state: 'online' })
    } else if (what === 19 && this.#members.length < 3) this.#add({})
  }

  #work(): void {
    this.#nowMs += STEP_MS
    const input = { members: this.#copyMembers(), index: this.#index, state: this.#state }
    const repairs = nextPlacements(input)
    let extents = repairs.length > 0 ? repairs : nextMoves(input)
    if (this.#bug === 'dropsSpareSlices' && this.#spares().length === 0)
      extents = extents.map(({ spares: _, ...rest }) => rest)
    if (extents.length > 0) this.#execute({ type: 'placeExtents', extents })
    for (const { record, disk } of this.#online()) {
      const { peerId } = record
      const placed = new Set<string>()
      let fetches = 2
      for (const [extent, { holders, version }] of this.#extents()) {
        const own = holders.filter((each) => each.peerId === peerId)
        for (const { slice } of own) placed.add(`${extent}/${slice}`)
        if (!mustConfirm(holders, peerId) || !this.#isReadableFrom(this.#online(), extent)) continue
        if (fetches-- <= 0) continue
        for (const { slice } of own) disk.add(`${extent}/${slice}`)
        this.#execute({ type: 'confirmExtents', peerId, extents: [{ extent, version }] })
      }
      for (const part of disk) if (!placed.has(part)) disk.delete(part)
    }
  }

  #check(): string | undefined {
    const { failuresTolerated, survivesMachine } = this.#health()
    const counted = this.#online().filter(({ record }) => record.kind !== 'part-time')
    const survives = (keyOf: (record: NodeRecord) => string) =>
      counted.every((lost) =>
        this.#isReadableFrom(counted.filter(({ record }) => keyOf(record) !== keyOf(lost.record))),
      )
    if (!this.#isReadableFrom(this.#members)) return 'a file is lost'
    if (failuresTolerated > 0 && !survives(({ peerId }) => peerId)) return 'a disk must not fail'
    if (survivesMachine && !survives(machineOf)) return 'a machine must not fail'
    const overrated = this.#spares().find(
      (each) => this.#isComplete(each) && !this.#isReadableFrom([each]),
    )
    return overrated && `the spare ${overrated.record.peerId} is not complete`
  }

  #put(): void {
    const random = this.#random
    const name = `file ${this.#names++}`
    const takers = random.shuffle(
      this.#online().filter(({ record }) => record.kind === 'full-time'),
    )
    const isCoded = takers.length >= 3 && random.chance(0.6)
    const chosen = takers.slice(0, isCoded ? 3 : 2)
    const holders = chosen.map(({ record: { peerId } }) => ({
      peerId,
      state: 'confirmed' as const,
    }))
    const slices = [0, 1, 2].map((at) => ({ fileId: fileId(`${name}/${at}`), sizeBytes: 32 * MIB }))
    const written = { holders, ...(isCoded && { coding: { needed: 2, slices } }) }
    const policy = isCoded ? '2+1' : '2-copies'
    const content = {
      kind: 'file' as const,
      fileId: fileId(name),
      sizeBytes: 64 * MIB,
      policy,
      written,
    }
    const before = this.#extents()
    this.#execute({ type: 'openTransaction', holder: holders[0]!.peerId, ttlMs: 1000 })
    const items = [{ place: place(`/${name}`), content, attributes: ATTRIBUTES }]
    this.#execute({ type: 'put', transactionId: this.#state.appliedIndex, items, closes: true })
    const extent = [...this.#extents().keys()].find((each) => !before.has(each))!
    for (const [at, { disk }] of chosen.entries()) disk.add(`${extent}/${isCoded ? at : undefined}`)
  }

  /** Whether these disks really have all extents, or one of them. */
  #isReadableFrom(members: readonly Member[], only?: number): boolean {
    return [...this.#extents()].every(([extent, { coding }]) => {
      const has = (slice?: number) => members.some(({ disk }) => disk.has(`${extent}/${slice}`))
      return (only ?? extent) !== extent || (coding ? [0, 1, 2].filter(has).length >= 2 : has())
    })
  }

  #isComplete({ record }: Member): boolean {
    const groups = this.#index.groups().map((group) => {
      if (this.#bug !== 'countsPendingSpare') return group
      return {
        ...group,
        holders: group.holders.map((each) => ({ ...each, state: 'confirmed' as const })),
      }
    })
    return bytesMissingOn(groups, record.peerId) === 0
  }

  #health() {
    const members = this.#copyMembers()
    if (this.#bug === 'ignoresMachines')
      for (const each of members.values()) each.machine = each.peerId
    return filesHealth({ groups: this.#index.groups(), members, rateBytesPerSecond: 0 })
  }

  #copyMembers() {
    return copyMembers({
      records: this.#members.map(({ record }) => record),
      voters: new Set(this.#members.map(({ record }) => record.peerId)),
      reportOf: () => ({ freeBytes: 1e10, capacityBytes: 1e10 }),
      nowMs: this.#nowMs,
      graceMs: 60_000,
    })
  }

  #add(fields: Partial<NodeRecord>): void {
    const described = { peerId: `n${this.#names++}`, incarnation: 1, name: '', zone: '', addrs: [] }
    this.#members.push({
      record: { ...newNode(described, this.#nowMs), ...fields },
      disk: new Set(),
    })
  }

  #set(member: Member, fields: Partial<NodeRecord>): void {
    member.record = { ...member.record, ...fields, stateSinceMs: this.#nowMs }
  }

  #online(): Member[] {
    return this.#members.filter(({ record }) => record.state === 'online')
  }

  #spares(): Member[] {
    return this.#members.filter(({ record }) => record.kind === 'part-time')
  }

  #cached: Map<number, ExtentRecord> | undefined

  #extents(): ReadonlyMap<number, ExtentRecord> {
    const all = () => this.#index.extentsIn(new Set(this.#index.groups()), Number.POSITIVE_INFINITY)
    this.#cached ??= new Map(all().map((extent) => [extent, extentOf(this.#state, extent)!]))
    return this.#cached
  }

  #execute(command: Parameters<NamespaceState['run']>[0]): void {
    this.#state.run(command)
    this.#index.update(this.#state.written, this.#state)
    this.#cached = undefined
  }
}

test('machines: no guarantee is violated in random households', { timeout: 600_000 }, () => {
  for (let seed = 1; seed <= SEEDS; seed++)
    expect(new Household(seed).run(), `seed ${seed}`).toBeUndefined()
})

test.each(Object.entries(BUGS) as [Bug, string][])(
  'machines: the simulation finds a deliberate bug, %s: %s',
  (bug) => {
    for (let seed = 1; seed <= 100; seed++) if (new Household(seed, bug).run() !== undefined) return
    expect.unreachable('not found in 100 seeds')
  },
  600_000,
)
