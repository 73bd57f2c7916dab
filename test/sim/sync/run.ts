/**
 * One run: three devices and a web user change a folder while it is synced, with crashes and other
 * faults. Then the faults end, and everything must come together. See
 * docs/internals/hacking.md#the-simulators.
 */
import { createHash } from 'node:crypto'
import {
  answerTo,
  type MassChange,
  type MassChangeDecision,
  needsPlanConfirmation,
} from '../../../src/sync/engine/index.js'
import { Rng } from '../random.js'
import type { RunResult } from '../simulation.js'
import { type CheckedWorld, checkArrived, checkEqual, checkNothingLost, treeOf } from './checks.js'
import { MemoryCluster } from './cluster.js'
import { Device, type DeviceWorld } from './device.js'
import { follow, type Paths } from './dry-run.js'
import {
  type Features,
  IGNORE_FILE,
  isJunkFile,
  PLAIN,
  randomFeatures,
  randomSelection,
  randomSettings,
} from './settings.js'
import { Users } from './user.js'

/** All devices sync this often at the end before a run counts as stuck. */
const FINAL_ROUNDS_MAX = 30
const FINAL_TURNS_MAX = 20_000
const START_MS = Date.UTC(2027, 0, 1)

export function runSyncSeed(
  seed: number,
  options: { log?: (text: string) => void } = {},
): Promise<RunResult> {
  return new SyncRun(seed, options.log).run()
}

class SyncRun implements DeviceWorld, CheckedWorld {
  readonly cluster = new MemoryCluster()
  readonly log: DeviceWorld['log']
  readonly #seed: number
  readonly #rng: Rng
  readonly users: Users
  readonly devices: Device[]
  readonly #features: Features
  /** One user on one device, without faults. Sync must then change nothing there. */
  readonly #isSolo: boolean
  readonly #paused: (() => void)[] = []
  readonly #counts: Record<string, number> = {}
  #pauseShare: number
  #backup = this.cluster.backup()
  /** The real folders of unplugged disks. */
  readonly #unplugged = new Map<Device, Device['disk']['root']>()
  #failure: RunResult['failure']
  #nowMs = START_MS
  #events = 0
  #ids = 0

  constructor(seed: number, log: DeviceWorld['log']) {
    this.#seed = seed
    this.log = log
    const rng = new Rng(seed, 'sync')
    this.#rng = rng
    this.#features = randomFeatures(rng)
    this.users = new Users(new Rng(seed, 'users'), this.#features)
    this.#isSolo = rng.chance(0.15)
    this.#pauseShare = rng.pick([0.02, 0.1, 0.4])
    this.devices = ['one', 'two', 'three'].map((name) => {
      const isFat = rng.chance(0.15)
      const kind = { isFat, foldsCase: isFat || rng.chance(0.15) }
      const settings = randomSettings(rng, this.#features)
      log?.(`${name}: ${JSON.stringify({ ...kind, ...settings })}`)
      const device = new Device(this, name, kind, settings)
      if (name !== 'one') device.hasUser = !this.#isSolo && (this.#isPlain || rng.chance(0.7))
      return device
    })
  }

  /** Whether all pairs are two-way, and leave out nothing but litter. */
  get #isPlain(): boolean {
    const { oneWay, selection, ignoring, forbidding } = this.#features
    return !oneWay && !selection && !ignoring && !forbidding
  }

  readonly now = () => this.#nowMs
  readonly newId = () => `id ${++this.#ids}`

  pause(): Promise<void> | undefined {
    this.#events++
    this.#nowMs += this.#rng.below(3)
    if (this.#events > 100 * FINAL_TURNS_MAX) this.fail('liveness', 'a pass never ends')
    if (!this.#failure && !this.#rng.chance(this.#pauseShare)) return undefined
    return this.later()
  }

  later(signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      this.#paused.push(resolve)
      signal?.addEventListener('abort', () => {
        if (this.#paused.includes(resolve)) this.#paused.splice(this.#paused.indexOf(resolve), 1)
      })
    })
  }

  count(what: string): void {
    this.#counts[what] = (this.#counts[what] ?? 0) + 1
  }

  fail(check: string, message: string): void {
    this.#failure ??= { check, message: `${check}: ${message}`, atMs: this.#nowMs - START_MS }
  }

  async run(): Promise<RunResult> {
    const rng = this.#rng
    const faultShare = this.#isSolo ? 0 : rng.pick([0, 1, 3])
    for (
      let steps = rng.between(20, 160) * (this.#features.accidents ? 2 : 1);
      steps > 0 && !this.#failure;
      steps--
    ) {
      const device = rng.pick(this.devices)
      rng.weighted<() => void>([
        [10, () => this.#act(device.hasUser ? device : this.devices[0]!)],
        [this.#isSolo ? 0 : 1.5, () => this.#actInCluster()],
        [10, () => this.#sync(device, rng.chance(0.1), rng.chance(0.4))],
        [this.#features.accidents ? 0.5 : 0, () => (this.#nowMs += 15 * 60_000)],
        [this.#paused.length > 0 ? 40 * this.#pauseShare + 10 : 0, () => this.#resume()],
        [6, () => (this.#nowMs += rng.pick([300, 3_000, 3_000, 20_000]))],
        [0.3, () => this.#dryRun(device)],
        [this.#features.selection ? 1 : 0, () => this.#select(device)],
        [faultShare, () => this.#fault(device)],
      ])()
      await new Promise(setImmediate)
    }
    await this.#end()
    const hash = createHash('sha256')
      .update(`${this.#events} ${treeOf(this.cluster.entries())}`)
      .digest('hex')
    const [events, counts] = [this.#events, this.#counts]
    return {
      seed: this.#seed,
      hash,
      failure: this.#failure,
      virtualMs: this.#nowMs - START_MS,
      events,
      counts,
    }
  }

  #act(device: Device): void {
    if (this.#unplugged.has(device)) return
    const { users } = this
    const before = this.#features.ignoring ? new Set(users.wanted) : undefined
    device.exposed.clear()
    const deed = users.actOnDisk(device.disk, device.settings.forbidden)
    if (before) device.noteIgnored([...users.wanted].filter((each) => !before.has(each)))
    this.log?.(`user of ${device.name} ${deed}`)
  }

  #actInCluster(): void {
    const deed = this.users.actInCluster(this.cluster, this.#nowMs)
    this.log?.(`web user ${deed}`)
  }

  /** @param answers false: a question about a plan stays open */
  #sync(device: Device, isFull: boolean, answers = true): void {
    if (device.running) return
    const { halt } = device.report ?? {}
    // A user whose disk is unplugged plugs it in again.
    if (halt && !this.#unplugged.has(device) && (answers || !needsPlanConfirmation(halt))) {
      if (halt.cause === 'unignored') device.exposed.clear()
      const isApplied =
        halt.cause === 'unignored' ||
        (halt.cause === 'mass-change' && (this.#isSolo || this.#rng.chance(0.7)))
      const choice = isApplied ? 'apply' : 'merge'
      const isInWeb = halt.cause === 'mass-change' && this.#rng.chance(0.5)
      if (isInWeb) this.#decide({ ...halt, choice })
      else device.answer = answerTo(halt, choice, this.newId())
      device.asked = undefined
      this.log?.(`user of ${device.name} answers ${choice}${isInWeb ? ' in the web app' : ''}`)
      device.hasMerged ||= !isApplied
      this.count(`halts: ${halt.cause}`)
    }
    device.sync(isFull)
  }

  #decide(decision: MassChange & MassChangeDecision): void {
    this.cluster.state.decisions.push(decision)
    this.count('decisions')
    for (const device of this.devices) {
      // It speaks for other computers only about what arrives from the drive.
      if (device.asked?.question.side === 'local') device.asked = undefined
      device.hasMerged ||= decision.choice === 'merge'
    }
  }

  /** New files must travel in both directions while a question is open. */
  async #checkGoesOn(device: Device): Promise<void> {
    const { direction } = device.settings
    const [own, theirs] = [`own ${this.newId()}`, `their ${this.newId()}`]
    device.disk.create(own, device.disk.newNode('file', own, 0o644))
    device.disk.commit()
    this.cluster.change({ kind: 'file', path: theirs, data: Buffer.from(theirs), mode: 0o644 })
    for (let passes = 0; passes < 3; passes++) {
      this.#nowMs += 15 * 60_000
      device.sync(true)
      await this.#finishPasses()
    }
    const { halt } = device.report ?? {}
    if (!halt || !needsPlanConfirmation(halt)) return
    this.count('open questions')
    if (direction !== 'download-only' && !this.cluster.find(own))
      this.fail('goes-on', `${device.name} uploads nothing while it asks`)
    if (direction !== 'upload-only' && !device.disk.find(theirs))
      this.fail('goes-on', `${device.name} downloads nothing while it asks`)
  }

  #dryRun(device: Device): void {
    if (!device.running) device.sync(false, true)
  }

  #select(device: Device): void {
    device.settings = { ...device.settings, ...randomSelection(this.#rng) }
    this.log?.(`user of ${device.name} selects ${JSON.stringify(device.settings)}`)
    device.restart(false)
  }

  #resume(): void {
    this.#paused.splice(this.#rng.below(this.#paused.length), 1)[0]?.()
  }

  #fault(device: Device): void {
    const rng = this.#rng
    const { disk } = device
    const faults: [number, string, () => void][] = [
      [
        8,
        'will crash',
        () =>
          (device.crash = {
            calls: rng.below(rng.pick([20, 100])),
            isPowerCut: rng.chance(0.5) && !this.#unplugged.has(device),
          }),
      ],
      [device.isOnline ? 2 : 6, 'changes its network', () => (device.isOnline = !device.isOnline)],
      [
        device.getsHints ? 1 : 3,
        'loses or gets hints',
        () => (device.getsHints = !device.getsHints),
      ],
      [disk.isFull ? 4 : 0.7, 'fills or frees its disk', () => (disk.isFull = !disk.isFull)],
      [
        0.7,
        'has an unreadable folder',
        () => {
          const folders = disk.entries().filter(([, { kind }]) => kind === 'folder')
          if (folders.length > 0) disk.unreadable.add(rng.pick(folders)[1])
        },
      ],
      [
        this.#unplugged.has(device) ? 6 : 0.7,
        'unplugs or plugs its disk',
        () => this.#togglePlug(device),
      ],
      [
        0.5,
        'loses its database',
        () => {
          device.restart(false)
          device.records.clear()
          device.asked = undefined
          device.hasMerged = true
        },
      ],
      [this.#unplugged.has(device) ? 0 : 2, 'is backed up', () => device.backUp()],
      [device.backup ? 1 : 0, 'has its database restored', () => device.restoreDatabase()],
      [
        device.backup && !this.#unplugged.has(device) ? 2 : 0,
        'has its folder restored',
        () => device.restoreFolder(),
      ],
      [1, 'sees the cluster backed up', () => (this.#backup = this.cluster.backup())],
      [
        0.5,
        'sees the cluster restored',
        () => {
          this.cluster.restore(this.#backup)
          this.count('restores')
          for (const content of this.users.fromWeb) this.users.wanted.delete(content)
        },
      ],
    ]
    const [, name, run] = rng.weighted(faults.map((fault) => [fault[0], fault] as const))
    this.log?.(`${device.name} ${name}`)
    run()
  }

  #togglePlug(device: Device): void {
    const { disk } = device
    const real = this.#unplugged.get(device)
    if (device.crash) device.crash.isPowerCut = false
    disk.commit()
    if (real) this.#unplugged.delete(device)
    else this.#unplugged.set(device, disk.root)
    disk.root = real ?? disk.newNode('folder', '', 0o755)
  }

  async #end(): Promise<void> {
    const { devices, users } = this
    const first = devices[0]!
    const alone = treeOf(first.disk.entries())
    await this.#endFaults()
    for (const device of this.#isSolo ? [] : devices) {
      const { halt } = device.report ?? {}
      if (halt && needsPlanConfirmation(halt) && device.hasUser) await this.#checkGoesOn(device)
    }
    if (this.#rng.chance(0.2)) await this.#compareDryRun(this.#rng.pick(devices))
    await this.#settle()
    if (this.#failure) return
    // The cluster had the only copy of an evicted file.
    if (this.#counts.restores)
      for (const { evicted } of devices) for (const content of evicted) users.wanted.delete(content)
    const isOnlyWriter = this.#isSolo && !this.#counts.twins
    const now = treeOf(first.disk.entries())
    const { selection, ignoring } = this.#features
    const mayReturn = selection || ignoring || devices.some(({ settings }) => settings.keepsRemoved)
    if (isOnlyWriter && !mayReturn && alone !== now)
      this.fail('only-writer', `the only writer had\n${alone}\nand now has\n${now}`)
    if (!this.#isPlain) {
      checkNothingLost(this, devices)
      for (const device of devices)
        checkArrived(this, device, isOnlyWriter && !mayReturn && device === first)
      this.#syncEverything()
      await this.#settle()
    }
    for (const device of devices) checkEqual(this, device)
    checkNothingLost(this, [])
  }

  /** Makes all pairs plain ones. What they have left out must then come together too. */
  #syncEverything(): void {
    this.log?.('--- all pairs sync everything')
    this.count('runs with settings')
    if (this.cluster.find(IGNORE_FILE)) this.cluster.change({ kind: 'remove', path: IGNORE_FILE })
    for (const device of this.devices) {
      if (device.patterns !== undefined) device.disk.removeAll(IGNORE_FILE)
      device.settings = PLAIN
      device.exposed.clear()
      device.restart(false)
    }
  }

  /**
   * While nobody else changes anything, the steps of a dry run must lead to the paths that real
   * passes leave.
   */
  async #compareDryRun(device: Device): Promise<void> {
    const pathsNow = (): Paths => ({
      local: device.disk.entries().map(([path]) => path),
      remote: this.cluster.entries().map(([path]) => path),
    })
    const textOf = ({ local, remote }: Paths) =>
      [local, remote]
        .map((paths) =>
          paths
            .filter((path) => !isJunkFile(path))
            // The number of a conflict copy depends on the order of the steps.
            .map((path) => path.replaceAll(/, \d+\)/g, ')'))
            .sort()
            .join(', '),
        )
        .join('\n')
    this.#nowMs += 15 * 60_000
    const paths = pathsNow()
    // A dry run drops what the engine could not save.
    device.restart(false)
    device.sync(true, true)
    await this.#finishPasses()
    const impossible = device.steps.find((step) => !follow(paths, step))
    if (impossible) this.fail('dry-run', `${JSON.stringify(impossible)} is not possible`)
    do {
      if (!device.report || device.report.halt) return
      device.sync(true)
      await this.#finishPasses()
      this.#nowMs += 3_000
    } while (!this.#failure && (device.report?.isSettling || device.report?.halt))
    // With obstacles or evictions, the order of the steps changes the result.
    const isPredictable = !this.#features.selection
    if (!isPredictable || device.report?.problems.length) return
    this.count('compared dry runs')
    const [told, real] = [textOf(paths), textOf(pathsNow())]
    if (told !== real) this.fail('dry-run', `${device.name} announced\n${told}\nand left\n${real}`)
  }

  async #endFaults(): Promise<void> {
    this.log?.('--- the faults end')
    for (const device of this.devices) {
      if (this.#unplugged.has(device)) this.#togglePlug(device)
      Object.assign(device, { isOnline: true, getsHints: true, crash: undefined })
      device.disk.isFull = false
      device.disk.unreadable.clear()
    }
    this.#pauseShare = 0
    await this.#finishPasses()
  }

  async #settle(): Promise<void> {
    for (let round = 0; !this.#failure; round++) {
      if (round === FINAL_ROUNDS_MAX) this.fail('liveness', 'the devices never come to rest')
      let isIdle = true
      for (const device of this.devices) {
        this.#nowMs += 15 * 60_000
        this.#sync(device, true)
        await this.#finishPasses()
        const { report } = device
        isIdle &&=
          report !== undefined && !report.halt && !report.isSettling && report.changes === 0
      }
      if (isIdle && !this.#renameTwin()) return
    }
  }

  async #finishPasses(): Promise<void> {
    for (let turns = 0; this.devices.some(({ running }) => running) && !this.#failure; turns++) {
      if (turns === FINAL_TURNS_MAX) this.fail('liveness', 'a pass never ends')
      this.#resume()
      await new Promise(setImmediate)
    }
  }

  /**
   * Names that differ only in case are reported on a disk that can't have both. A user then renames
   * one.
   */
  #renameTwin(): boolean {
    if (!this.devices.some(({ disk }) => disk.kind.foldsCase)) return false
    const paths = this.cluster.entries().map(([path]) => path)
    const twin = paths.find((path) =>
      paths.some((other) => other < path && other.toLowerCase() === path.toLowerCase()),
    )
    if (twin === undefined) return false
    this.log?.(`web user renames ${twin}`)
    this.cluster.change({ kind: 'move', path: twin, to: `${twin} ${this.newId()}` })
    this.count('twins')
    return true
  }
}
