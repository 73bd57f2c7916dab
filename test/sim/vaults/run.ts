/**
 * One run: a user works with a cluster and its vaults, while the store and the nodes fail, and
 * other clusters take the vault over. Then the faults stop. Everything promised must be readable,
 * and the vault must become healthy and small.
 */
import { delay } from '../../../src/base/index.js'
import { coldParts, coldRuleOf, type SizedContent } from '../../../src/metadata/index.js'
import { vaultAlerts } from '../../../src/vault/index.js'
import { archive } from '../files/chunks.js'
import { resultOf } from '../files/result.js'
import { enter } from '../files/time.js'
import type { Rng } from '../random.js'
import type { RunOptions, RunResult } from '../simulation.js'
import { World } from '../world.js'
import { LIES, REFUSALS, type StoreFault } from './bucket.js'
import type { Checker } from './checker.js'
import { type ClusterComponents, type ClusterImage, SimCluster } from './cluster.js'
import { Contents, filesIn, type NamedFile } from './contents.js'
import { Journal } from './journal.js'
import { forgetProcesses } from './processes.js'
import { States } from './states.js'
import { User } from './user.js'
import { SimVault, VAULT_NAMES } from './vault.js'

const FAULTS_MS = 50_000
/** The mean time between two actions. */
const CALM_MS = 1_000
/** A run that takes longer is stuck. One silent upload takes three minutes. */
const RUN_MS_MAX = 20 * 60_000
/** After this time, a read lists the vault again, and no late request is on its way. */
const RELISTED_MS = 31_000
const CLUSTER_NAMES = 'ABC'
/** The share of the runs that have two vaults. They take about twice as long. */
const TWO_VAULTS_SHARE = 0.2
/**
 * The share of the vaults that have Object Lock. The locks are so short that they are renewed and
 * expire within a run.
 */
const LOCKED_SHARE = 0.25
const LOCKS_MS = [6_000, 14_000]
/**
 * Enough for several locks and scheduled prunes in a row: deleting packs may replace the catalog,
 * which is locked too.
 */
const QUEUE_WAIT_MS_MAX = 150_000
/** After the faults, the user needs at most this many rounds of commands for a healthy vault. */
const ROUNDS_MAX = 6
const COMMANDS = [
  'run',
  'run',
  'prune',
  'prune --all',
  'prune --force',
  'prune --abandoned',
  'check',
]

type Action = (cluster: SimCluster, vault: SimVault) => Promise<unknown>

class VaultsRun {
  readonly #journal: Journal
  readonly #random: Rng
  readonly #components: ClusterComponents
  readonly #vaults: readonly SimVault[]
  readonly #user: User
  readonly #retentionMs: number
  readonly #clusters: SimCluster[] = []
  /** The sizes of the contents that each cluster has got from a snapshot or an image. */
  readonly #inherited = new Map<SimCluster, number[]>()
  #started = 0

  constructor(journal: Journal) {
    this.#journal = journal
    this.#random = journal.world.stream('vaults')
    this.#retentionMs = this.#random.pick([0, 5_000, 20_000])
    const contents = new Contents(journal.world.stream('contents'))
    const shared = { journal, contents, states: new States() }
    const names = VAULT_NAMES.slice(0, this.#random.chance(TWO_VAULTS_SHARE) ? 2 : 1)
    if (names.length > 1) journal.note('two vaults')
    const vaults = names.map((name) => {
      const lockMs = this.#random.chance(LOCKED_SHARE) ? this.#random.pick(LOCKS_MS) : 0
      if (lockMs > 0) journal.note('locked vault', `${name} for ${lockMs} ms`)
      return new SimVault(shared, { name, retentionMs: this.#retentionMs, lockMs })
    })
    this.#vaults = vaults
    this.#components = {
      ...shared,
      buckets: vaults.map(({ bucket }) => bucket),
      onCommit(cluster, command) {
        const callbacks = vaults.flatMap((vault) => vault.onCommit(cluster, command))
        return () => {
          for (const applied of callbacks) applied()
        }
      },
    }
    this.#user = new User({
      ...shared,
      vaults,
      isAlone: (survivor) => this.#clusters.every((each) => each.isGone !== (each === survivor)),
    })
  }

  get #living(): SimCluster[] {
    return this.#clusters.filter(({ isGone, vaults }) => !isGone && vaults.length > 0)
  }

  #vaultsOf(cluster: SimCluster): SimVault[] {
    return this.#vaults.filter(({ name }) => cluster.vault(name) !== undefined)
  }

  async run(): Promise<void> {
    const random = this.#random
    const first = await this.#start(random.pick([1, 1, 1, 3]))
    await this.#user.addVaults(first, this.#retentionMs)
    for (let left = 3; left > 0; left--) await this.#user.put(first)
    const actions = this.#actions(first)
    const running: Promise<unknown>[] = []
    for (const endMs = Date.now() + FAULTS_MS; Date.now() < endMs; ) {
      const cluster = random.pick(this.#living)
      if (cluster) {
        const vault = random.pick(this.#vaultsOf(cluster))
        running.push(random.weighted(actions)(cluster, vault).catch(this.#journal.world.onError))
      }
      await delay(random.exponential(CALM_MS))
    }
    this.#journal.note('faults end')
    for (const { bucket } of this.#vaults) bucket.faults.clear()
    await Promise.all(running)
    await this.#settle()
  }

  /** With their weights. Each run has only some kinds of faults, because it gets further then. */
  #actions(first: SimCluster): [number, Action][] {
    const [random, user] = [this.#random, this.#user]
    const all = [...REFUSALS, ...LIES, ...LIES]
    // One kind strikes more often, and changes from seed to seed.
    const often = all[this.#journal.world.seed % all.length]!
    const faults = [often, often, ...random.shuffle(all).slice(0, random.below(5))]
    const sometimes = (weight: number) => (random.chance(0.5) ? weight : 0)
    return [
      [16, (cluster) => user.put(cluster)],
      [3, (cluster) => user.put(cluster, { isLarge: true })],
      [8, (cluster) => user.change(cluster)],
      [6, (cluster) => user.remove(cluster)],
      [5, (cluster) => user.applyPolicy(cluster)],
      [5, (cluster) => user.get(cluster)],
      [15, (cluster, vault) => user.run(cluster, vault, random.pick(COMMANDS))],
      [15, (cluster, vault) => user.followAlerts(cluster, vault)],
      [10, (_, vault) => this.#failStore(vault, random.pick(faults))],
      [
        first.nodes.size > 1 ? 5 : sometimes(5),
        (cluster, vault) => this.#failWriter(cluster, vault),
      ],
      [sometimes(4), (cluster, vault) => this.#rebuild(cluster, vault)],
      [sometimes(6), (cluster, vault) => this.#raceTakeOver(cluster, vault)],
      [sometimes(2), (cluster) => this.#setBack(cluster)],
    ]
  }

  async #start(from: number | ClusterImage): Promise<SimCluster> {
    if (this.#started > 0) for (const { checker } of this.#vaults) checker.forbidsDamage = false
    const cluster = await SimCluster.start(this.#components, CLUSTER_NAMES[this.#started++]!, from)
    this.#clusters.push(cluster)
    return cluster
  }

  async #failStore({ bucket, checker }: SimVault, fault: StoreFault): Promise<void> {
    const { faults } = bucket
    if (LIES.some((lie) => lie === fault)) checker.forbidsDamage = false
    const chance = this.#random.pick(fault === 'silence' ? [0.02, 0.1] : [0.05, 0.2, 0.5, 1])
    const forMs = this.#random.between(500, 15_000)
    // Deletions are rare, so that a short fault would hardly ever meet one.
    const isRare = fault === 'late delete'
    faults.set(fault, isRare ? 1 : chance)
    await delay(isRare ? 15_000 + forMs : forMs)
    faults.delete(fault)
  }

  /** Strikes during a task. */
  async #failWriter(cluster: SimCluster, vault: SimVault): Promise<void> {
    const random = this.#random
    const task = this.#user.run(cluster, vault, random.pick(COMMANDS))
    await delay(random.exponential(300))
    const node = cluster.nodes.get(cluster.vault(vault.name)!.writer)!
    const fault = random.pick(['killed writer', 'lost index', 'cut-off writer'])
    if (node.process === undefined) return task
    this.#journal.note(fault, node.peerId)
    if (fault === 'cut-off writer') cluster.cutOff.add(node.peerId)
    else await node.kill({ power: false })
    if (fault === 'lost index') cluster.loseIndex(node)
    await delay(random.between(100, 8_000))
    if (cluster.vault(vault.name)!.writer !== node.peerId) this.#journal.note('other writer')
    await Promise.race([cluster.heal(), delay(1_000)])
    await task
  }

  /**
   * The new cluster raises an alert, which makes the user take the vault over. The former one
   * usually keeps running.
   */
  async #rebuild(former: SimCluster, vault: SimVault): Promise<void> {
    if (this.#started === CLUSTER_NAMES.length || !former.vault(vault.name)!.state.complete) return
    const cluster = await this.#start(1)
    if (await this.#user.rebuild(cluster, vault)) return cluster.destroy()
    this.#noteInherited(cluster)
    if (this.#random.chance(0.2)) former.destroy()
  }

  /** Another cluster takes over in the middle of a task. */
  async #raceTakeOver(cluster: SimCluster, vault: SimVault): Promise<void> {
    const random = this.#random
    const rival = random.pick(
      this.#living.filter((each) => each !== cluster && each.vault(vault.name)),
    )
    if (rival === undefined) return
    this.#journal.note('race', `${rival.name} against ${cluster.name}`)
    await Promise.all([
      this.#user.run(cluster, vault, random.pick(['run', 'prune --all'])),
      delay(random.below(1_000)).then(() => this.#user.run(rival, vault, 'take-over --force')),
    ])
  }

  async #setBack(cluster: SimCluster): Promise<void> {
    this.#journal.note('image', cluster.name)
    const image = await cluster.image()
    await delay(this.#random.between(2_000, 20_000))
    if (this.#started === CLUSTER_NAMES.length || cluster.isGone) return
    cluster.destroy()
    const restored = await this.#start(image)
    this.#journal.note('set back', `${cluster.name} is ${restored.name} now`)
    for (const vault of this.#vaults) vault.setBack(cluster, restored)
    this.#noteInherited(restored)
  }

  #noteInherited(cluster: SimCluster): void {
    this.#inherited.set(
      cluster,
      filesIn(cluster.state).map(({ sizeBytes }) => sizeBytes),
    )
  }

  async #settle(): Promise<void> {
    for (const cluster of this.#living) {
      // Until its take-over, a cluster may lack the keys of the files that it has not stored
      // itself.
      const isOwn = (file: NamedFile) =>
        !this.#isInherited(cluster, file) ||
        this.#vaults.some(({ checker }) => checker.isPromised({ ...file, cluster }))
      // A base that was only repacked is excused here but not in `#tidy`, because a take-over makes
      // it readable.
      const isKept = (file: NamedFile) =>
        this.#unheldBases(cluster, file).every(({ part, checker }) =>
          checker.isReadableBy(cluster, part),
        )
      await this.#read(cluster, filesIn(cluster.state).filter(isOwn).filter(isKept))
    }
    await this.#checkRestores()
    const [survivor, ...others] = this.#random.shuffle(this.#living) as [
      SimCluster,
      ...SimCluster[],
    ]
    for (const cluster of others) cluster.destroy()
    let problem = await this.#tidy(survivor)
    for (let round = 1; problem && round < ROUNDS_MAX; round++) problem = await this.#tidy(survivor)
    if (problem) return this.#journal.fail('recovery', problem)
    await this.#read(survivor, filesIn(survivor.state))
    await this.#checkRestores()
  }

  async #checkRestores(): Promise<void> {
    for (const { checker, words } of this.#vaults) await checker.checkRestores(words)
  }

  /** Reads the files through nodes that have emptied their caches. */
  async #read(cluster: SimCluster, files: readonly NamedFile[]): Promise<void> {
    await this.#user.collect(cluster)
    for (const file of files) {
      if (!(await this.#user.get(cluster, file))) continue
      await delay(RELISTED_MS)
      const error = await this.#user.get(cluster, file)
      if (error) this.#journal.fail('read', `${cluster.name} ${file.path}: ${error.message}`)
    }
  }

  #isInherited(cluster: SimCluster, { sizeBytes }: SizedContent): boolean {
    return this.#inherited.get(cluster)?.includes(sizeBytes) === true
  }

  /**
   * The inherited cold contents that a file refers to, and that the vault's owner may prune, or
   * repack under its own key. The owner can't know that they are still needed until the rebuilt
   * cluster has written a catalog.
   */
  #unheldBases(
    cluster: SimCluster,
    { fileId }: NamedFile,
  ): { part: SizedContent; checker: Checker }[] {
    return coldParts(cluster.state, fileId).flatMap((part) => {
      const { checker } = this.#vaults.find(({ name }) => name === part.vault)!
      const isUnheld =
        this.#isInherited(cluster, part) &&
        cluster.vault(part.vault)?.state.catalog === '' &&
        !checker.isPromised({ ...part, cluster })
      return isUnheld ? { part, checker } : []
    })
  }

  /**
   * Whether a rebuilt cluster has changed an inherited file, whose earlier version the vault's
   * owner has pruned since.
   */
  #hasPrunedBase(cluster: SimCluster, file: NamedFile): boolean {
    return this.#unheldBases(cluster, file).some(({ part, checker }) => !checker.isInBucket(part))
  }

  /** @returns what is still wrong with the vaults */
  async #tidy(cluster: SimCluster): Promise<string | undefined> {
    const user = this.#user
    const vaults = this.#vaultsOf(cluster)
    const startMs = Date.now()
    this.#journal.note('round')
    // A snapshot or an image may name a file that its cluster has removed and pruned since.
    for (const file of filesIn(cluster.state))
      if (
        this.#hasPrunedBase(cluster, file) ||
        (this.#isInherited(cluster, file) &&
          !vaults.some(({ checker }) => checker.isInBucket(file)))
      )
        await user.remove(cluster, file.path)
    for (const vault of vaults) await user.followAlerts(cluster, vault)
    await Promise.all(vaults.map((vault) => user.run(cluster, vault, 'run')))
    await delay(this.#retentionMs + 5_000)
    await Promise.all(vaults.map((vault) => this.#pruneAll(cluster, vault)))
    const { state } = cluster
    for (const vault of cluster.vaults) {
      const [alert] = vaultAlerts(state, vault, Date.now())
      if (alert) return alert.message
      if (vault.settings.lockMs > 0 && vault.state.lockedUntilMs < Date.now())
        return `the locks of ${vault.name} are not renewed`
      if ((vault.state.complete?.timeMs ?? 0) < startMs)
        return `no backup to ${vault.name} is complete`
    }
    const unwanted = filesIn(state).find(({ fileId }) =>
      coldParts(state, fileId).some((part) => coldRuleOf(state, part)?.vault !== part.vault),
    )
    if (unwanted) return `${unwanted.path} is not brought back`
    for (const { name, checker } of vaults) {
      const garbage = checker.garbage(cluster)
      if (garbage) return `garbage stays in ${name}: ${garbage}`
    }
    return undefined
  }

  /**
   * Prunes, and waits until the scheduled prunes have deleted the retired objects that were locked.
   */
  async #pruneAll(cluster: SimCluster, vault: SimVault): Promise<void> {
    const command = this.#started > 1 ? 'prune --all --abandoned' : 'prune --all'
    await this.#user.run(cluster, vault, command)
    const endMs = Date.now() + (vault.lockMs > 0 ? QUEUE_WAIT_MS_MAX : 0)
    while (cluster.retired(vault.name).length > 0 && Date.now() < endMs) await delay(1_000)
  }
}

/** Runs one seed. Must not be called inside a promise: see `World`. */
export function runVaultsSeed(seed: number, { log, onWorld }: RunOptions = {}): RunResult {
  const world = new World(seed, log)
  enter(world)
  onWorld?.(world)
  archive.clear()
  forgetProcesses()
  const journal = new Journal(world)
  let isOver = false
  new VaultsRun(journal).run().then(() => {
    isOver = true
  }, world.onError)
  world.run(RUN_MS_MAX * 1_000, () => isOver)
  if (!isOver && !world.failure) journal.fail('recovery', 'a command never ends')
  return resultOf(world, journal.counts)
}
