/**
 * One run: users put, change, join, read, remove and purge files, while nodes, disks, links and
 * leaders fail. Then the faults stop, and every file must get all its copies again.
 */

import type { CID } from 'multiformats/cid'
import { CLOCK_TOLERANCE_MS, DAY_MS, DpsError, toDpsError } from '../../../src/base/index.js'
import {
  cidOfBytes,
  type Digest,
  digestKey,
  digestOfKey,
  erasureCodeOf,
  formatCid,
  parseCid,
} from '../../../src/content/index.js'
import { purgeFiles } from '../../../src/metadata/history/purge.js'
import {
  type Command,
  contentOf,
  copiesWanted,
  type ExtentRecord,
  entryIn,
  isSameFile,
  type NodeRecord,
  ROOT_DIRECTORY,
} from '../../../src/metadata/index.js'
import { newNode } from '../../../src/metadata/members/records.js'
import { PAST_VERSIONS } from '../../../src/metadata/namespace/codec.js'
import { PREFIX } from '../../../src/metadata/state-machine/keys.js'
import type { Rng } from '../random.js'
import type { RunOptions, RunResult } from '../simulation.js'
import { SimFailure, World } from '../world.js'
import { type AcknowledgedFile, Checker } from './checker.js'
import { archive } from './chunks.js'
import { Clocks } from './clocks.js'
import { Consensus } from './consensus.js'
import { SimNode } from './node.js'
import { PromisedPast } from './past.js'
import { resultOf } from './result.js'
import { enter } from './time.js'

/** A silent node counts as offline after this time. */
const OFFLINE_MS = 5_000
/** By then, the cluster has noticed that a node or a disk is gone. */
const NOTICED_MS = 12_000
/** After the last fault, every file has all its copies within this time. */
const SETTLE_MS = 15 * 60_000
/** A plan of the leader is in the log after this time, or given up. */
const PLAN_MS = 21_000
const CHUNK_BYTES = 1024
const NODES_MAX = 8
/** More files would make a run slower, and find nothing more. */
const PUTS_MAX = 30
const EDITS_MAX = 15
const OVERTAKEN_MAX = 2
/** A put on a healthy cluster is done by then. */
const OVERTAKEN_MS = 500
const POLICIES = ['default', 'default', 'default', '1-copies', '2-copies', '5-copies', '2+1', '4+2']
const SAFE_POLICIES = POLICIES.filter((policy) => policy !== '1-copies')
/** One disk is not enough for a file that is erasure coded. */
const WHOLE_COPIES = POLICIES.filter((policy) => !policy.includes('+'))

const FAULTS = [
  'kill',
  'power cut of all',
  'loss',
  'empty disk',
  'damage',
  'cut',
  'join',
  'drain',
  'forget',
  'leader',
  'collect',
] as const
type Fault = (typeof FAULTS)[number]
/** These runs have a power surge: seeds 23, 59, 95 and so on. */
const hasSurge = (seed: number) => seed % 36 === 23
/**
 * These runs keep past versions, and other programs fill their disks: seeds 100, 102, 104 and so
 * on.
 */
const keepsPast = (seed: number) => seed >= 100 && seed % 2 === 0
type StallKind = 'hanging disk' | 'silence'
/**
 * A disk hangs in the runs 101, 105 and so on. Nodes fall silent in the runs 103, 107 and so on.
 */
function stallOf(seed: number): StallKind | undefined {
  if (seed < 100 || seed % 2 === 0 || hasSurge(seed)) return undefined
  return seed % 4 === 1 ? 'hanging disk' : 'silence'
}
/** By then, every node knows that a disk hangs. */
const HANG_NOTICED_MS = 50_000
/** In these runs the clocks jump too: seeds 200, 204, 208 and so on. */
const hasJumps = (seed: number) => seed >= 200 && seed % 4 === 0
/** A clock that is reset shows a date before the earliest possible one. */
const RESET_DAYS = -20_000
const JUMPS_DAYS = [1, 30, 400, 400, -1, -30, -400, RESET_DAYS, RESET_DAYS]
const BLACKOUT_MS = 25_000
const UNDO_WINDOW_MS = 45_000
const SURGE_AT_MS = 25_000
/** By then, the other nodes have the files of a drained node. */
const DRAINED_MS = 12_000
const LOSSES: ReadonlySet<Fault> = new Set(['loss', 'empty disk', 'damage'])

class FilesRun {
  readonly world: World
  readonly #random: Rng
  readonly #consensus: Consensus
  readonly #checker: Checker
  readonly #nodes = new Map<string, SimNode>()
  /** Nodes that are permanently lost. */
  readonly #lost = new Set<string>()
  /** Pairs of nodes that can't reach each other. */
  readonly #cuts = new Set<string>()
  readonly #files: AcknowledgedFile[] = []
  /** Nodes whose disk may lack something that the cluster doesn't know about yet. */
  readonly #suspects = new Set<SimNode>()
  /** What each of them lacked at the last look. */
  readonly #lacks = new Map<SimNode, string>()
  readonly #damaged = new Set<SimNode>()
  /** When each node joined, or its drain last ended. */
  readonly #staysSinceMs = new Map<string, number>()
  /** When each node last returned from being offline. */
  readonly #backSinceMs = new Map<string, number>()
  #lastLossMs = Number.NEGATIVE_INFINITY
  readonly #hasSurge: boolean
  readonly #stallKind: StallKind | undefined
  /** Nodes that neither answer nor fail. No other fault strikes meanwhile. */
  #stall: { kind: StallKind; nodes: SimNode[]; sinceMs: number } | undefined
  readonly #undoWindowMs: number
  #names = 0
  #edits = 0
  #overtaken = 0
  #isSettling = false
  #isPowerOff = false
  /** The node that has put each file. Files that were made of others have none. */
  readonly #putters = new WeakMap<AcknowledgedFile, SimNode>()
  /** One kind of fault that strikes much more often in this run. It changes from seed to seed. */
  readonly #often: Fault | undefined
  readonly counts: Record<string, number> = {}

  constructor(seed: number, { log }: RunOptions) {
    this.world = new World(seed, log)
    enter(this.world)
    this.#often = FAULTS[seed % (FAULTS.length + 1)]
    this.#hasSurge = hasSurge(seed)
    this.#stallKind = stallOf(seed)
    archive.clear()
    this.#random = this.world.stream('files')
    this.#consensus = new Consensus(this.world, (a, b) => this.#isConnected(a, b))
    this.#checker = new Checker(this.#consensus.state)
    if (hasJumps(seed)) this.#consensus.clocks = new Clocks(this.#consensus)
    this.#undoWindowMs = keepsPast(seed) ? UNDO_WINDOW_MS : 0
    const past = new PromisedPast(this.#consensus.state, this.#undoWindowMs)
    this.#consensus.onSend = (command) => this.#overtake(command)
    this.#consensus.onCommit = (command) => {
      const name = `command ${command.type}`
      this.counts[name] = (this.counts[name] ?? 0) + 1
      const removed = this.#consensus.records
        .filter(({ state }) => state === 'removed')
        .map(({ peerId }) => peerId)
      const lost = [...this.#lost, ...this.#offlineFor(command)]
      const applied = this.#checker.beforeCommand(command, this.#knownNodes(), { removed, lost })
      const newlyLost = this.#checker.giveUpNewOn(command, [...this.#lost])
      return () => {
        const fault = applied()
        if (fault !== undefined) this.#fail('kept', fault)
        if (this.#nowMs - this.#lastLossMs < NOTICED_MS) newlyLost()
        const early = past.check(this.#nowMs)
        if (early !== undefined) this.#fail('promised', early)
        if (past.expired > 0) this.counts.expired = past.expired
        // Most wrong numbers are only shown for a moment.
        const isPlan = command.type === 'placeExtents' || command.type === 'rewriteExtent'
        if (isPlan || this.#random.chance(0.05)) this.#go('margin', () => this.#checkMargin())
      }
    }
  }

  /** The members that are offline. For a plan, also those that were when it may have been made. */
  #offlineFor({ type }: Command): string[] {
    const ageMs = type === 'placeExtents' ? PLAN_MS : 0
    const offline = this.#consensus.records.filter(({ peerId, state }) => {
      const backMs = this.#backSinceMs.get(peerId) ?? Number.NEGATIVE_INFINITY
      return state === 'offline' || this.#nowMs - backMs < ageMs
    })
    return offline.map(({ peerId }) => peerId)
  }

  /**
   * A cluster in which much else fails, or with files on one node only, can't stand the loss of a
   * disk.
   */
  get #losesDisks(): boolean {
    return this.#often !== undefined && LOSSES.has(this.#often)
  }

  get #policies(): readonly string[] {
    if (this.#hasSurge) return WHOLE_COPIES
    return this.#losesDisks ? SAFE_POLICIES : POLICIES
  }

  get #nowMs(): number {
    return this.world.nowUs / 1_000
  }

  #isConnected(a: string, b: string): boolean {
    if (!this.#nodes.get(a)?.isUp || !this.#nodes.get(b)?.isUp) return false
    const isSilent = ({ peerId }: SimNode) => peerId === a || peerId === b
    if (a !== b && this.#stall?.kind === 'silence' && this.#stall.nodes.some(isSilent)) return false
    return a === b || this.#cuts.size === 0 || !this.#cuts.has(a < b ? `${a},${b}` : `${b},${a}`)
  }

  #log(text: string): void {
    this.world.record(text.length, text.charCodeAt(1), text.charCodeAt(text.length - 1))
    this.world.log?.(text)
  }

  #fail(check: string, message: string): void {
    this.#log(`FAILED ${check}: ${message}`)
    this.world.fail(new SimFailure(check, message))
  }

  /** Work that nobody waits for. An error that is no answer of the product is a failure. */
  #go(what: string, work: () => Promise<void>): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1
    work().catch((error) => {
      if (!(error instanceof DpsError)) this.world.onError(error as Error)
      else this.#log(`${what}: ${error.code} ${error.message}`)
    })
  }

  run(): void {
    const random = this.#random
    for (let count = random.pick([1, 2, 3, 4, 5, 6, 7, 7]); count > 0; count--) this.#join()
    this.#consensus.elect()
    this.#consensus.commit({ type: 'setUndoWindow', windowMs: this.#undoWindowMs })
    const watch = () => {
      this.#watchMembers()
      this.world.at(1_000_000, watch)
    }
    watch()
    const isLong = this.#losesDisks || this.#stallKind === 'hanging disk'
    const untilMs = isLong ? 90_000 : random.pick([30_000, 60_000, 120_000])
    const calmMs = random.pick([500, 1_000, 3_000])
    const act = () => {
      if (this.#nowMs >= untilMs) return
      this.#act()
      this.world.at(random.exponential(calmMs * 1_000), act)
    }
    this.world.at(5_000_000, act)
    if (this.#hasSurge) this.world.at(SURGE_AT_MS * 1_000, () => this.#surge())
    if (this.#undoWindowMs > 0) this.#fillDisks(untilMs)
    if (this.#stallKind !== undefined) this.#planStall(this.#stallKind, untilMs)
    if (this.#consensus.clocks) this.#jumpClocks(this.#consensus.clocks, untilMs)
    this.#checkAlways()
    this.world.run(untilMs * 1_000)
    if (this.world.failure === undefined) this.#settle()
  }

  #up(): SimNode[] {
    return [...this.#nodes.values()].filter(({ process }) => process !== undefined)
  }

  #there(): SimNode[] {
    return [...this.#nodes.values()].filter(({ peerId }) => !this.#lost.has(peerId))
  }

  #act(): void {
    const random = this.#random
    const up = this.#up()
    const node = random.pick(up)
    if (node === undefined) {
      this.#heal()
      return
    }
    const often = this.#often
    const dice = random.below(100)
    if (this.#stall !== undefined) dice < 50 ? this.#put(node) : this.#get(node)
    else if (often !== undefined && dice < 25) this.#strike(often, node)
    else if (dice < 8 || (dice >= 36 && dice < 43)) this.#edit(node)
    else if (dice >= 43 && dice < 46) this.#concatenate(node)
    else if (dice === 46) this.#purge(node)
    else if (dice === 47 || dice === 48) this.#putFolder(node)
    else if (dice < 50) for (let left = random.between(1, 3); left > 0; left--) this.#put(node)
    else if (dice < 55) this.#get(node)
    else if (dice < 59) this.#remove(node)
    else if (dice < 62) this.#applyPolicy(node)
    else if (dice < 70) this.#heal()
    else if (this.#losesDisks) this.#join()
    else this.#strike(random.pick(FAULTS), node)
  }

  #strike(fault: Fault, node: SimNode): void {
    const strikes: Record<Fault, () => void> = {
      kill: () => this.#kill([node], this.#random.chance(0.5)),
      'power cut of all': () => this.#kill(this.#up(), true),
      loss: () => this.#lose(),
      'empty disk': () => this.#replaceDisk(node),
      damage: () => this.#damage(node),
      cut: () => this.#cut(node),
      join: () => this.#join(),
      drain: () => this.#drain(node),
      forget: () => this.#forget(),
      leader: () => this.#changeLeader(),
      collect: () => this.#collect(node),
    }
    strikes[fault]()
  }

  // What users do

  #put(node: SimNode): void {
    const random = this.#random
    if (this.#names >= PUTS_MAX) return
    const number = this.#names++
    const path = random.chance(0.1)
      ? (random.pick(this.#files)?.path ?? `/${number}`)
      : `/${number}`
    const isSame = random.chance(0.05) && this.#files.length > 0
    const sizeBytes = random.chance(0.5) ? random.between(1, 900) : random.between(1, 12) * 1_000
    const bytes = isSame ? random.pick(this.#files).bytes : bytesOf(number, sizeBytes)
    this.#putBytes(node, path, bytes, random.pick(this.#policies))
  }

  /** Puts small files under one policy, so that they share an extent. */
  #putFolder(node: SimNode): void {
    const policy = this.#random.pick([...this.#policies, ...this.#policies.slice(-2)])
    for (let left = 4; left > 0 && this.#names < PUTS_MAX; left--) this.#putSmall(node, policy)
  }

  #putSmall(node: SimNode, policy: string): void {
    const number = this.#names++
    this.#putBytes(node, `/${number}`, bytesOf(number, this.#random.between(600, 1_000)), policy)
  }

  #putBytes(node: SimNode, path: string, bytes: Uint8Array, policy: string): void {
    this.#go('put', async () => {
      const { namespace } = node.process!.paths
      async function* source() {
        yield bytes
      }
      // Until the answer it isn't known whether the path has the old or the new file.
      this.#forgetPath(path)
      const options = { policy, chunkSizeBytes: CHUNK_BYTES }
      let cid = ''
      for await (const event of namespace.putStream(source(), path, options)) {
        if (event.type === 'added') cid = event.cid
        if (event.type !== 'summary') continue
        const { copies } = event
        this.#log(`${node.peerId} put ${path} (${policy}, ${cid}) on ${copies} nodes`)
        const file = { path, cid: parseCid(cid), bytes, policy, margin: -1 }
        this.#forgetPath(path)
        if (!this.#acknowledge(file)) continue
        this.#putters.set(file, node)
        await this.#checkCopies(file, copies)
      }
    })
  }

  /**
   * Sometimes a user is faster than the rewriter: a file joins the extent after the rewriter has
   * read it.
   *
   * @returns the time in ms by which the command is held up
   */
  #overtake(command: Command): number {
    if (command.type !== 'rewriteExtent' || this.#overtaken >= OVERTAKEN_MAX) return 0
    const { state } = this.#consensus
    const file = this.#files.find(
      ({ cid }) => contentOf(state, cid.bytes)?.extent === command.extent,
    )
    // Only the next files of the same node, under the same policy, join an extent.
    const node = file && this.#putters.get(file)
    if (file === undefined || node?.process === undefined || this.#isSettling) return 0
    this.counts.overtaken = ++this.#overtaken
    this.#putSmall(node, file.policy)
    return OVERTAKEN_MS
  }

  /**
   * Changes a file in place, as the mount does: writes a few bytes, cuts it off, or extends it with
   * zeros.
   */
  #edit(node: SimNode): void {
    const random = this.#random
    const file = random.pick(this.#files)
    if (file === undefined || this.#edits++ >= EDITS_MAX) return
    const { path, bytes: before } = file
    const offset = random.between(0, before.length + (random.chance(0.1) ? 4_000 : 0))
    const added = bytesOf(1_000 + this.#edits, random.chance(0.15) ? 0 : random.between(1, 1_500))
    const bytes = new Uint8Array(
      added.length === 0 ? offset : Math.max(before.length, offset + added.length),
    )
    bytes.set(before.subarray(0, bytes.length))
    bytes.set(added, offset)
    this.#forgetPath(path)
    this.#go('edit', async () => {
      const { editing } = node.process!.paths
      const { handle } = await editing.open(path, { client: 'sim', owner: '', canWrite: true })
      const { file: open } = handle.named
      // A put whose answer was lost may have replaced the file.
      const isKnown = open.committed.cid?.equals(file.cid) && !open.isChanged
      if (added.length === 0) open.resize(offset)
      else await open.write(offset, [{ bytes: added, length: added.length }])
      await editing.close(handle)
      const cid = open.committed.cid!
      this.#log(`${node.peerId} changed ${path} to ${formatCid(cid)}`)
      const isNewer = this.#files.some((each) => each.path === path)
      if (isKnown && !isNewer && this.#isAt(path, cid))
        this.#acknowledge({ ...file, cid, bytes, margin: -1 })
    })
  }

  #isAt(path: string, cid: CID): boolean {
    const entry = entryIn(this.#consensus.state, ROOT_DIRECTORY, path.slice(1))
    return entry?.fileId !== undefined && isSameFile(entry.fileId, cid.bytes)
  }

  /**
   * Joins two files to a third, as the end of an upload in parts does. Then they share their
   * extents.
   */
  #concatenate(node: SimNode): void {
    const plain = this.#files.filter((file) => this.#putters.has(file))
    const parts = [this.#random.pick(plain), this.#random.pick(plain)]
    if (plain.length === 0 || this.#names >= PUTS_MAX) return
    const name = String(this.#names++)
    this.#go('concatenate', async () => {
      const files = parts.map(({ cid, bytes }) => ({ cid, sizeBytes: bytes.length }))
      const item = {
        place: { directoryId: ROOT_DIRECTORY, names: [name] },
        details: Uint8Array.of(0),
      }
      await node.process!.paths.namespace.join(item, files)
      const { fileId } = entryIn(this.#consensus.state, ROOT_DIRECTORY, name)!
      const bytes = Buffer.concat(parts.map((part) => part.bytes))
      this.#log(`${node.peerId} joined ${parts.map(({ path }) => path)} to /${name}`)
      // It has only the copies of its parts at first.
      const file = {
        path: `/${name}`,
        cid: cidOfBytes(fileId!),
        bytes,
        policy: 'default',
        margin: -1,
      }
      this.#acknowledge(file)
    })
  }

  #purge(node: SimNode): void {
    const file = this.#random.pick(this.#files)
    // No date is promised for what is purged.
    if (file === undefined || this.#undoWindowMs > 0) return
    this.#forgetPath(file.path)
    this.#go('purge', async () => {
      this.#log(`${node.peerId} purges ${file.path}`)
      const request = { path: file.path, by: node.peerId, nowMs: Date.now() }
      await purgeFiles(node.process!.metadata, request)
    })
  }

  /** @returns false if the file was lost with its holders before its put was answered */
  #acknowledge(file: AcknowledgedFile): boolean {
    if (this.#checker.wasBornLost(file)) return false
    this.#files.push(file)
    return true
  }

  #forgetPath(path: string): void {
    const at = this.#files.findIndex((file) => file.path === path)
    if (at >= 0) this.#files.splice(at, 1)
  }

  /** A put says how many nodes have the file. So it survives the loss of all of them but one. */
  async #checkCopies(file: AcknowledgedFile, copies: number): Promise<void> {
    if (this.#suspects.size > 0 || this.#nowMs - this.#lastLossMs < NOTICED_MS) return
    const there = this.#there()
    await this.#checker.look(there, [file])
    const { margin } = this.#checker.margin(there, [file], copies - 1)
    file.margin = Math.min(margin, this.#marginMax(file))
    if (margin >= copies - 1) return
    this.#fail('copies', `${file.path} should be on ${copies} nodes, but ${margin + 1} have it`)
  }

  #get(node: SimNode): void {
    const file = this.#random.pick(this.#files)
    if (file === undefined) return
    this.#go('get', () => this.#read(node, file))
  }

  async #read(node: SimNode, { path, bytes }: AcknowledgedFile): Promise<void> {
    const open = await node.process!.paths.namespace.open(path)
    try {
      const pieces: Uint8Array[] = []
      for await (const piece of open.stream()) pieces.push(piece.slice())
      if (Buffer.concat(pieces).equals(bytes)) return
      // The path may have got another file meanwhile.
      if (this.#files.every((each) => each.path !== path || each.bytes !== bytes)) return
      this.#fail('bytes', `${node.peerId} reads other bytes from ${path}`)
    } finally {
      open.close()
    }
  }

  #remove(node: SimNode): void {
    const file = this.#random.pick(this.#files)
    if (file === undefined) return
    this.#forgetPath(file.path)
    this.#go('remove', async () => {
      this.#log(`${node.peerId} removes ${file.path}`)
      await node.process!.paths.namespace.remove(file.path)
    })
  }

  #applyPolicy(node: SimNode): void {
    const file = this.#random.pick(this.#files)
    const policy = this.#random.pick(this.#policies)
    if (file === undefined) return
    this.#go('apply policy', async () => {
      this.#log(`${node.peerId} gives ${file.path} the policy ${policy}`)
      // Until the answer it isn't known which policy the file has. Fewer copies may be left at
      // once.
      file.policy = '1-copies'
      file.margin = 0
      const place = { directoryId: 0, names: [file.path.slice(1)] }
      await node.process!.metadata.execute({ type: 'applyPolicy', place, policy })
      file.policy = policy
    })
  }

  // What fails

  #start(node: SimNode): void {
    if (this.#isPowerOff) return
    this.#log(`${node.peerId} starts`)
    this.#go('start', () => node.start())
  }

  #kill(nodes: readonly SimNode[], power: boolean): void {
    this.#log(`${nodes.map(({ peerId }) => peerId)} ${power ? 'lose power' : 'are killed'}`)
    for (const node of nodes) {
      this.#go(power ? 'power cut' : 'kill', async () => {
        if (await node.kill({ power })) this.#suspects.add(node)
      })
      if (!this.#random.chance(0.8)) continue
      this.world.at(this.#random.exponential(8_000_000), () => {
        if (!this.#lost.has(node.peerId) && !node.isUp) this.#start(node)
      })
    }
  }

  /** All nodes are without power for a while. Returns that time in ms. */
  #blackOut(): number {
    this.#log('the power is off')
    this.#isPowerOff = true
    this.#kill(this.#up(), true)
    this.world.at(BLACKOUT_MS * 1_000, () => {
      this.#isPowerOff = false
      this.#heal()
    })
    return BLACKOUT_MS
  }

  /** All nodes return, and all links work again. */
  #heal(): void {
    this.#cuts.clear()
    for (const node of this.#there()) if (!node.isUp) this.#start(node)
    const up = this.#up()
    for (const node of up) for (const other of up) if (node !== other) node.connected(other.peerId)
  }

  /**
   * The number of nodes that may fail, as the leader shows it. 0 while the state of a disk is not
   * certain.
   */
  #spare(): number {
    const leader = this.#nodes.get(this.#consensus.leader ?? '')
    if (leader?.process === undefined || this.#suspects.size > 0) return 0
    if (this.#nowMs - this.#lastLossMs < NOTICED_MS) return 0
    leader.replica.apply(this.#consensus.state.appliedIndex)
    return leader.process.durability.copies.health()?.failuresTolerated ?? 0
  }

  /** Permanently destroys as many nodes as the cluster claims it can lose. */
  #lose(): void {
    const spare = this.#spare()
    const answering = this.#consensus.records.filter(({ state }) => state === 'online')
    const able = this.#up().filter((node) => answering.some(({ peerId }) => peerId === node.peerId))
    const count = Math.min(spare, able.length - 1, this.#random.between(1, 2))
    if (count < 1) return
    const lost = this.#random.shuffle(able).slice(0, count)
    this.#log(`${lost.map(({ peerId }) => peerId)} are permanently lost; tolerated: ${spare}`)
    this.#expectLoss(count)
    for (const node of lost) {
      this.#lost.add(node.peerId)
      this.#go('loss', async () => void (await node.kill({ power: true })))
    }
    this.#go('check', () => this.#checkReadable())
  }

  #replaceDisk(node: SimNode): void {
    if (this.#spare() < 1) return
    this.#log(`${node.peerId} gets an empty disk`)
    this.#expectLoss(1)
    this.#suspects.add(node)
    this.#go('empty disk', async () => {
      await node.kill({ power: false })
      node.replaceDisk()
      await node.start()
    })
  }

  /**
   * All nodes lose their power, and all disks but one are destroyed. The one that is left belongs
   * to a drained node, which doesn't need its copies any more. Nobody may delete them now.
   */
  #surge(): void {
    const left = this.#random.pick(this.#up())
    if (left === undefined) return
    this.#log(`${left.peerId} is drained`)
    this.#change(left.peerId, () => ({ draining: true }))
    this.world.at(DRAINED_MS * 1_000, () => this.#go('surge', () => this.#destroyDisks(left)))
  }

  async #destroyDisks(left: SimNode): Promise<void> {
    // Otherwise no disk would be left.
    if (this.#lost.has(left.peerId)) return
    this.#log(`a power surge destroys all disks, except that of ${left.peerId}`)
    this.#expectLoss(this.#nodes.size)
    for (const node of this.#there()) {
      await node.kill({ power: true })
      if (node === left) continue
      this.#suspects.add(node)
      node.replaceDisk()
    }
    await this.#checker.giveUpAllBut(left)
    await this.#checker.look([left], this.#files)
    const kept = this.#files.filter((file) => this.#checker.isReadableFrom([left], file))
    this.#log(`${kept.length} of ${this.#files.length} files are left`)
    this.#files.splice(0, this.#files.length, ...kept)
    this.#heal()
    const collect = () => {
      if (left.process === undefined) this.world.at(10_000, collect)
      else this.#collect(left)
    }
    collect()
  }

  #damage(node: SimNode): void {
    if (this.#spare() < 1) return
    this.#expectLoss(1)
    this.#suspects.add(node)
    this.#go('damage', async () => {
      const all: Uint8Array[] = []
      for await (const { digest } of node.chunks.store.list()) all.push(digest.slice())
      const digest = this.#random.pick(all)
      if (digest === undefined) return
      this.#log(`a chunk on ${node.peerId} is damaged: ${Buffer.from(digest).toString('hex')}`)
      this.#checker.damage(node, digest)
      this.#damaged.add(node)
      this.world.at(10_000_000, () => node.process && this.#verify(node))
    })
  }

  /**
   * Another program takes all free space of one disk or of all, once in the run. It ends before the
   * faults stop.
   */
  #fillDisks(untilMs: number): void {
    const random = this.world.stream('filled disks')
    const fromMs = random.between(10_000, untilMs - 10_000)
    this.world.at(fromMs * 1_000, () => {
      const there = this.#there()
      const nodes = random.chance(0.5) ? there : [random.pick(there)]
      this.#log(`another program fills the disks of ${nodes.map(({ peerId }) => peerId)}`)
      this.counts['filled disk'] = nodes.length
      for (const { chunks } of nodes) chunks.isFilled = true
      this.world.at(Math.min(90_000, untilMs - fromMs - 1) * 1_000, () => {
        this.#log('the disks have room again')
        for (const { chunks } of nodes) chunks.isFilled = false
      })
    })
  }

  /** Once in the run, a disk hangs or nodes fall silent. It ends before the faults stop. */
  #planStall(kind: StallKind, untilMs: number): void {
    const random = this.world.stream('stall')
    const forMs = kind === 'silence' ? 19_000 : 65_000
    const fromMs = random.between(10_000, untilMs - forMs - 1)
    this.world.at(fromMs * 1_000, () => {
      this.#heal()
      const there = random.shuffle(this.#there())
      const nodes = there.slice(0, kind === 'silence' ? random.between(1, there.length) : 1)
      this.#log(`${kind}: ${nodes.map(({ peerId }) => peerId)}`)
      this.counts[kind] = nodes.length
      this.#stall = { kind, nodes, sinceMs: this.#nowMs }
      const end = this.world.sleep(forMs * 1_000).then(() => {
        this.#log(`the ${kind} ends`)
        this.#stall = undefined
        for (const { chunks } of nodes) chunks.hang = undefined
        this.#heal()
      })
      if (kind === 'hanging disk') nodes[0]!.chunks.hang = end
    })
  }

  /**
   * Sets one clock or all clocks wrong, or right again, several times. In the end all are right.
   */
  #jumpClocks(clocks: Clocks, untilMs: number): void {
    const random = this.world.stream('clocks')
    const jump = () => {
      const isOver = this.#nowMs >= untilMs
      const days = isOver || random.chance(0.3) ? 0 : random.pick(JUMPS_DAYS)
      const node = isOver || random.chance(0.7) ? undefined : random.pick(this.#there())
      this.#log(`the clock of ${node?.peerId ?? 'all'} is ${days} days ahead`)
      const name = days === 0 ? 'clock right' : days > 0 ? 'clock ahead' : 'clock behind'
      this.counts[name] = (this.counts[name] ?? 0) + 1
      if (node !== undefined) clocks.aheadMs.set(node.peerId, days * DAY_MS)
      else {
        clocks.aheadMs.clear()
        clocks.allAheadMs = days * DAY_MS
      }
      // Machines without a battery for their clocks get such a date from a power cut.
      const offMs = node === undefined && days === RESET_DAYS ? this.#blackOut() : 0
      const nextMs = Math.min(offMs + random.between(5_000, 50_000), untilMs - this.#nowMs)
      if (!isOver) this.world.at(Math.ceil(nextMs) * 1_000, jump)
    }
    this.world.at(random.between(8_000, 25_000) * 1_000, jump)
  }

  /**
   * Once all clocks are right, the state's time becomes right too, and no version keeps a date in
   * the future.
   */
  #wrongTime(): string | undefined {
    const { clocks, log, state } = this.#consensus
    if (clocks === undefined) return undefined
    const aheadMs = clocks.ofLeader().nowMs - Date.now()
    if (Math.abs(aheadMs) > CLOCK_TOLERANCE_MS) return `the cluster's time is ${aheadMs} ms ahead`
    const latestMs = Date.now() + CLOCK_TOLERANCE_MS
    if (log.at(-1)!.timeMs > latestMs) return "the state's time is in the future"
    const versions = state
      .keys(PREFIX.pastVersions)
      .map((key) => state.get(key)!.record(PAST_VERSIONS))
    const late = versions.find(({ endedAtMs }) => endedAtMs > latestMs)
    return late && `a version of ${late.path} has a date in the future`
  }

  #cut({ peerId }: SimNode): void {
    this.counts.cut = (this.counts.cut ?? 0) + 1
    for (const other of this.#nodes.keys()) {
      if (other !== peerId && this.#random.chance(0.7))
        this.#cuts.add([peerId, other].sort().join())
    }
    this.#log(`links are cut: ${[...this.#cuts].join(' ')}`)
  }

  #changeLeader(): void {
    this.#consensus.leader = undefined
    this.#consensus.elect()
    this.#log(`${this.#consensus.leader} leads`)
  }

  // What people do with nodes

  #join(): void {
    if (this.#there().length >= NODES_MAX) return
    const peerId = `n${this.#nodes.size}`
    const { consensus, world, nodes } = {
      consensus: this.#consensus,
      world: this.world,
      nodes: this.#nodes,
    }
    const silentMs = () =>
      this.#stall?.kind === 'silence' ? this.#nowMs - this.#stall.sinceMs : undefined
    const random = world.stream(peerId)
    const node = new SimNode(peerId, {
      consensus,
      world,
      nodes,
      random,
      silentMs,
      stalls: this.#stallKind !== undefined,
    })
    nodes.set(peerId, node)
    this.#staysSinceMs.set(peerId, this.#nowMs === 0 ? -PLAN_MS : this.#nowMs)
    const described = { peerId, incarnation: 1, name: peerId, addrs: [], zone: '' }
    consensus.records = [...consensus.records, newNode(described, Date.now())]
    this.#start(node)
  }

  #drain({ peerId }: SimNode): void {
    const { records } = this.#consensus
    const isFirst = records.every(({ draining }) => !draining)
    this.#change(peerId, ({ draining }) => {
      if (draining) this.#staysSinceMs.set(peerId, this.#nowMs)
      if (draining || isFirst) this.#log(`${peerId} ${draining ? 'stays' : 'is drained'}`)
      return { draining: !draining && isFirst }
    })
  }

  /** People remove the lost nodes from the cluster. */
  #forget(): void {
    for (const peerId of this.#lost) this.#change(peerId, () => ({ state: 'removed' }))
  }

  #change(peerId: string, change: (record: NodeRecord) => Partial<NodeRecord>): void {
    this.#consensus.records = this.#consensus.records.map((record) => {
      return record.peerId === peerId ? { ...record, ...change(record) } : record
    })
  }

  #verify(node: SimNode): void {
    this.#go('verify', async () => {
      for await (const _ of node.process!.durability.verifier.verify({ repair: true }));
    })
  }

  #collect(node: SimNode): void {
    this.#go('collect', async () => {
      for await (const event of node.process!.durability.collector.collect()) {
        if (event.type !== 'summary' || event.chunks === 0) continue
        this.counts.freed = (this.counts.freed ?? 0) + event.chunks
        this.#log(`${node.peerId} has freed ${event.chunks} chunks`)
      }
    })
  }

  /** The leader's view of who answers. */
  #watchMembers(): void {
    this.#consensus.heartbeat()
    const { leader } = this.#consensus
    if (leader === undefined) return
    for (const { peerId, state, stateSinceMs } of this.#consensus.records) {
      if (state === 'removed') continue
      const answers = this.#isConnected(leader, peerId) && this.#nodes.get(peerId)!.process
      const next = answers ? 'online' : state === 'online' ? 'suspect' : state
      const isOffline = state === 'suspect' && Date.now() - stateSinceMs >= OFFLINE_MS
      const now = !answers && isOffline ? 'offline' : next
      if (state === 'offline' && now !== state) this.#backSinceMs.set(peerId, this.#nowMs)
      if (now !== state) this.#change(peerId, () => ({ state: now, stateSinceMs: Date.now() }))
    }
  }

  // What must hold

  /** Once a second, compares what the cluster says with the disks. */
  #checkAlways(): void {
    const look = async () => {
      await this.#checkConfirmed()
      await this.#checkMargin()
      await this.#checkStall()
      await this.#checkKept()
      this.world.at(4_000_000, () => this.#go('look', look))
    }
    this.#go('look', look)
  }

  async #checkConfirmed(): Promise<void> {
    for (const node of this.#there()) {
      const lack = await this.#checker.lackOf([node])
      if (lack === undefined) {
        // A chunk that the node doesn't need now may be needed again, before anybody has read it.
        const isKnown = !this.#checker.hasUnnoticedDamage(node)
        if (isKnown && this.#nowMs - this.#lastLossMs >= NOTICED_MS) this.#suspects.delete(node)
      } else if (!this.#suspects.has(node)) {
        this.#fail('confirmed', `${lack.peerId} doesn't have all of ${lack.what}`)
      } else this.#lacks.set(node, lack.what)
    }
  }

  async #checkMargin(): Promise<void> {
    const spare = this.#spare()
    if (spare < 1) return
    const answering = this.#consensus.records.filter(({ state }) => state === 'online')
    const nodes = answering.map(({ peerId }) => this.#nodes.get(peerId)!)
    await this.#checker.look(nodes, this.#files)
    const { margin, path } = this.#checker.margin(nodes, this.#files, spare)
    if (margin < spare) this.#fail('margin', `${spare} nodes may fail, but only ${margin}: ${path}`)
  }

  /** No node shows a better health than the disks that it can really read from. */
  async #checkStall(): Promise<void> {
    const stall = this.#stall
    if (stall === undefined || this.#suspects.size > 0) return
    const noticedMs = stall.kind === 'silence' ? NOTICED_MS : HANG_NOTICED_MS
    if (this.#nowMs - stall.sinceMs < noticedMs) return
    for (const node of this.#up()) {
      // A replica that is behind doesn't know all files.
      if (node.replica.state.appliedIndex < this.#consensus.state.appliedIndex) continue
      const shown = node.process?.durability.copies.health()?.failuresTolerated ?? -1
      if (shown < 0) continue
      const files = [...this.#files]
      const readable = this.#there().filter(({ peerId, chunks }) => {
        return chunks.hang === undefined && this.#isConnected(node.peerId, peerId)
      })
      await this.#checker.look(readable, files)
      const { margin, path } = this.#checker.margin(readable, files, shown)
      this.counts[`health during ${stall.kind}`] = 1
      if (margin < shown)
        this.#fail('margin', `${node.peerId} shows ${shown}, but it is ${margin}: ${path}`)
    }
  }

  /** Repair, drains and changed holders never take a copy that no other one replaces. */
  async #checkKept(): Promise<void> {
    const there = this.#there()
    const files = [...this.#files]
    await this.#checker.look(there, files)
    for (const file of files) {
      const fault = this.#checker.segmentFault(file)
      if (fault !== undefined) this.#fail('segments', fault)
      const max = this.#marginMax(file)
      const { margin } = this.#checker.margin(there, [file], max)
      // A drain leaves fewer copies, and nobody may know yet that one of them is damaged.
      const damaged = [...this.#damaged].filter((node) => this.#suspects.has(node)).length
      if (margin < Math.min(file.margin, Math.max(0, max - damaged))) {
        this.#fail('kept', `${file.margin} nodes could be lost, now ${margin}: ${file.path}`)
      }
      file.margin = this.#checker.keptMargin(there, file, max)
    }
  }

  /** The margin that the file should have, with the nodes that there are. */
  #marginMax({ policy }: AcknowledgedFile): number {
    const wanted = erasureCodeOf(policy)?.parity ?? copiesWanted([policy]) - 1
    return Math.max(0, Math.min(wanted, this.#knownNodes() - 1))
  }

  /**
   * The nodes that stay, but for those that came after a plan was made which may still be on its
   * way.
   */
  #knownNodes(): number {
    const staying = this.#consensus.records.filter(({ state, draining, peerId }) => {
      const isNew = this.#nowMs - this.#staysSinceMs.get(peerId)! < PLAN_MS
      return state !== 'removed' && !draining && !this.#lost.has(peerId) && !isNew
    })
    return staying.length
  }

  /** Called before nodes or disks are lost. */
  #expectLoss(nodes: number): void {
    this.#lastLossMs = this.#nowMs
    for (const file of this.#files) file.margin -= nodes
  }

  async #checkReadable(): Promise<void> {
    const there = this.#there()
    await this.#checker.look(there, this.#files)
    const lost = this.#files.find((file) => !this.#checker.isReadableFrom(there, file))
    if (lost !== undefined) this.#fail('readable', `${lost.path} (${formatCid(lost.cid)}) is lost`)
  }

  /** The faults stop. Then every file gets all its copies, and every node can read it. */
  #settle(): void {
    const { world } = this
    this.#log('the faults stop')
    this.#isSettling = true
    this.#heal()
    if (2 * this.#there().length <= this.#consensus.records.length) this.#forget()
    // Damaged chunks are only found when they are read.
    for (const node of this.#damaged) {
      world.at(30_000_000, () => node.process && this.#verify(node))
    }
    this.#go('check', () => this.#checkReadable())
    let isDone = false
    const look = () => {
      isDone = (this.#unfinished() ?? this.#wrongTime()) === undefined
      world.at(1_000_000, look)
    }
    world.at(40_000_000, look)
    world.run(world.nowUs + SETTLE_MS * 1_000, () => isDone)
    if (world.failure !== undefined) return
    if (!isDone && this.#wrongTime() !== undefined) this.#fail('time', this.#wrongTime()!)
    else if (!isDone) this.#fail('repair', this.#unfinished()!)
    else if (this.#hasSurge) this.#settleOnDisks()
    if (world.failure !== undefined) return
    let left = this.#files.length
    for (const file of this.#files) {
      this.#go('last get', async () => {
        const node = this.#random.pick(this.#up())
        await this.#read(node, file).catch((error) => {
          this.#fail(
            'readable',
            `${node.peerId} can't read ${file.path}: ${toDpsError(error).message}`,
          )
        })
        left--
      })
    }
    world.run(world.nowUs + 120_000_000, () => left === 0)
    if (world.failure === undefined && left > 0) this.#fail('readable', 'a read never ends')
    if (world.failure === undefined) this.#checkGarbage()
  }

  /**
   * A collection must know each chunk that has no reference, and must not leave it waiting for
   * something that is over.
   */
  #checkGarbage(): void {
    const { world } = this
    const nodes = this.#up().filter(({ process }) => process !== undefined)
    let left = nodes.length
    for (const { peerId, process, chunks } of nodes) {
      this.#go('garbage', async () => {
        const { references, durability } = process!
        const { unreferenced } = references
        const stored: Digest[] = []
        for await (const { digest } of chunks.store.list()) stored.push(digest)
        await durability.collector.exclusive(async () => {
          const loose = await unreferenced.among(stored)
          const ungrouped = loose.filter(({ group }) => group === undefined)
          const missed = new Set(ungrouped.map(({ digest }) => digestKey(digest)))
          for await (const { digest } of unreferenced.unsorted()) missed.delete(digestKey(digest))
          const [first] = await unreferenced.among([...missed].map(digestOfKey))
          if (first !== undefined) this.#fail('garbage', `${peerId} never frees a chunk`)
        })
        const waitsInVain = (group = '') =>
          group === 'away' ||
          (group.startsWith('lease ') && !references.leaseWithId(group.slice('lease '.length)))
        const waiting = (await unreferenced.among(stored)).filter(({ group }) => waitsInVain(group))
        // A dry run sorts.
        if (waiting.length > 0)
          for await (const _ of durability.collector.collect({ dryRun: true }));
        for (const { digest, group } of waiting) {
          const [now] = await unreferenced.among([digest])
          if (now?.group === group) this.#fail('garbage', `${peerId} leaves a chunk in '${group}'`)
        }
        left--
      })
    }
    world.run(world.nowUs + 120_000_000, () => left === 0)
    if (world.failure === undefined && left > 0) this.#fail('garbage', 'the check never ends')
  }

  /**
   * Some extents never get complete after a surge. The files in them that are left get their copies
   * anyway.
   */
  #settleOnDisks(): void {
    const { world } = this
    let lacking: string | undefined = 'nothing was looked at'
    const look = async () => {
      const there = this.#there()
      await this.#checker.look(there, this.#files)
      const file = this.#files.find((each) => {
        const max = this.#marginMax(each)
        return this.#checker.margin(there, [each], max).margin < max
      })
      lacking = file && `${file.path} has too few copies`
      world.at(5_000_000, () => this.#go('look', look))
    }
    this.#go('look', look)
    world.run(world.nowUs + SETTLE_MS * 1_000, () => lacking === undefined)
    if (lacking !== undefined) this.#fail('repair', lacking)
  }

  #unfinished(): string | undefined {
    const [suspect] = this.#suspects
    if (suspect !== undefined) return `${suspect.peerId} still lacks ${this.#lacks.get(suspect)}`
    const able = this.#consensus.records.filter(({ state, draining }) => {
      return state === 'online' && !draining
    })
    for (const [extent, record] of this.#checker.extents()) {
      const { holders } = record
      const wanted = holdersWanted(record)
      const isOn = ({ peerId }: { peerId: string }) => able.some((each) => each.peerId === peerId)
      // Lost nodes and those that are drained stay holders if no other node can take their place.
      const waitsForLost = holders.some((each) => each.state === 'pending' && !isOn(each))
      const staying = holders.filter(({ state }) => state !== 'leaving').map(({ peerId }) => peerId)
      const sharesNodes = new Set(staying).size < staying.length
      // Former holders stay while a slice has no node of its own.
      const there = holders.filter((each) => {
        return isOn(each) && !((waitsForLost || sharesNodes) && each.state === 'leaving')
      })
      const isDone =
        there.every(({ state }) => state === 'confirmed') &&
        new Set(there.map(({ peerId }) => peerId)).size === Math.min(wanted, able.length) &&
        (able.length < wanted || holders.length === wanted)
      if (!isDone) return `extent ${extent} has not ${wanted} copies: ${JSON.stringify(holders)}`
    }
    return undefined
  }
}

function holdersWanted({ policies, coding }: ExtentRecord): number {
  return coding?.slices.length ?? copiesWanted(policies.map(({ policy }) => policy))
}

function bytesOf(number: number, sizeBytes: number): Uint8Array {
  const bytes = new Uint8Array(sizeBytes)
  for (let at = 0, word = number + 1; at < sizeBytes; at++) {
    word = Math.imul(word, 1_664_525) + 1_013_904_223
    bytes[at] = word >>> 24
  }
  return bytes
}

/** Runs one seed. Must not be called inside a promise: see `World`. */
export function runFilesSeed(seed: number, options: RunOptions = {}): RunResult {
  const run = new FilesRun(seed, options)
  const { world } = run
  options.onWorld?.(world)
  run.run()
  return resultOf(world, run.counts)
}
