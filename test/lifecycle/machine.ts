/** A machine of the household: its disks, its node, and the commands that its owner runs on it. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isAlive } from '../../src/base/index.js'
import type { problemJson } from '../../src/cli/node/status.js'
import { MIB } from '../support/data.js'
import { diskMembersOf, startMachine } from '../support/household.js'
import { LoopDisk } from '../support/loop-disk.js'
import type { RunResult, TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import type { Medium, Version } from './ledger.js'

/** Invariant 6: every command ends. On a busy machine, a recovery takes minutes. */
const COMMAND_TIMEOUT_MS = 300_000
/** The lines that `put` and `rm` print for each file, which would flood the log. */
const PER_FILE = /^({"event":"added"|{"note"|removed \/).*\n/gm

export type Problem = ReturnType<typeof problemJson>
export type Log = (line: string) => void

/** The parts of `status --json` that the owner reads. */
export interface Status {
  peerId: string
  cluster: { id: string; leader: string | null; role: string }
  disks: { id: string; path: string; state: string }[]
  health: { failuresTolerated: number | null; summary: string; problems: Problem[] }
  spares?: { name: string; completeAt: string | null }[]
}

/** Makes the name of each medium unique. */
let generations = 0

export class Disk extends LoopDisk {
  readonly name: string
  isPlugged = true
  /** Whether the drive has a reason not to know the disk at its current path. */
  mayBeUnknown = false
  /** `versions` are the files that the image can supply without any other disk. */
  image: { path: string; versions: readonly Version[]; isProtected: boolean } | undefined
  readonly #sizeMib: number
  #generation = ++generations

  constructor(name: string, sizeMib: number, mountPoint?: string) {
    super(sizeMib * MIB, mountPoint)
    this.name = name
    this.#sizeMib = sizeMib
  }

  get medium(): Medium {
    return `${this.name}#${this.#generation}`
  }

  /** Whether the disk is mounted, and holds a replica of the drive's metadata. */
  get isProtected(): boolean {
    return this.isPlugged && existsSync(join(this.folder, 'member'))
  }

  /** Puts the disk's image in its place, and returns the original, which is mounted elsewhere. */
  replaceWithClone(): Disk {
    const original = new Disk(this.name, this.#sizeMib)
    original.restoreImage(this.takeImage())
    original.#generation = this.#generation
    this.renew()
    this.restoreImage(this.image!.path)
    return original
  }

  /** Makes the disk a new medium, and returns the former one. */
  renew(): Medium {
    const { medium } = this
    this.#generation = ++generations
    return medium
  }
}

export class Machine {
  readonly name: string
  readonly system: Disk
  readonly node: TestNode
  /** The data disks that the owner has given to the drive, including unplugged ones. */
  disks: Disk[] = []
  readonly #log: Log

  private constructor(name: string, system: Disk, node: TestNode, log: Log) {
    this.name = name
    this.system = system
    this.node = node
    this.#log = log
  }

  static async install(name: string, system: Disk, log: Log): Promise<Machine> {
    return new Machine(name, system, await startMachine(name, { dataDir: system.folder }), log)
  }

  get plugged(): Disk[] {
    return this.disks.filter(({ isPlugged }) => isPlugged)
  }

  get unplugged(): Disk[] {
    return this.disks.filter(({ isPlugged }) => !isPlugged)
  }

  /** The media that are connected to the machine now. */
  get media(): Medium[] {
    return [this.system, ...this.plugged].map(({ medium }) => medium)
  }

  get isProtected(): boolean {
    return this.disks.some(({ isProtected }) => isProtected)
  }

  async boot(): Promise<void> {
    if (!this.node.running) await this.node.start()
  }

  /** Stops the node and its disk members. `SIGKILL` is a crash. */
  async shutDown(signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
    if (!this.node.running) return
    const members = diskMembersOf(this.node)
    if ((await this.node.kill(signal)) === -1 && signal === 'SIGTERM')
      throw new Error(`invariant 6: ${this.name} did not shut down by itself`)
    for (const pid of members.filter(isAlive)) process.kill(pid, 'SIGKILL')
    await eventually('the disk members exit', () => !members.some(isAlive))
  }

  /** Runs a command and logs its result. Most commands run in this process, which is faster. */
  async run(args: readonly string[], input = ''): Promise<RunResult> {
    const ownProcess = args[0] === 'recover'
    const options = { input, ownProcess, timeoutMs: COMMAND_TIMEOUT_MS }
    const result = await this.node.run(args, options).catch((cause) => {
      throw new Error(`invariant 6: ${args[0]} did not end`, { cause })
    })
    const output = `${result.stdout}${result.stderr}`.replace(PER_FILE, '').trim().slice(0, 5_000)
    this.#log(`${this.name}$ ${args.join(' ').slice(0, 300)}: exit ${result.code}\n${output}`)
    return result
  }

  async ok(args: readonly string[], input = ''): Promise<RunResult> {
    const result = await this.run(args, input)
    if (result.code === 0) return result
    throw new Error(`${args.slice(0, 2).join(' ')} failed: ${result.stdout}${result.stderr}`)
  }

  async status(): Promise<Status> {
    const { stdout, stderr } = await this.node.run(['status', '--json'], { ownProcess: false })
    if (!stdout.startsWith('{"peerId"')) throw new Error(`status failed: ${stdout}${stderr}`)
    return JSON.parse(stdout)
  }
}
