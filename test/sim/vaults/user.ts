/**
 * A user who trusts the program: runs each command that a hint or an alert names, and confirms each
 * question.
 */
import { DpsError, delay, toDpsError } from '../../../src/base/index.js'
import { coldVaultOf, ROOT_DIRECTORY } from '../../../src/metadata/index.js'
import { recipientOf, vaultAlerts } from '../../../src/vault/index.js'
import type { VaultTaskRequest } from '../../../src/vault/tasks/report.js'
import type { NodeProcess } from '../files/node.js'
import type { Rng } from '../random.js'
import type { SimCluster } from './cluster.js'
import { CHUNK_BYTES, type Contents, filesIn, NAMES, type NamedFile } from './contents.js'
import type { Journal } from './journal.js'
import { type SimVault, VAULT_NAMES } from './vault.js'

export interface UserComponents {
  journal: Journal
  contents: Contents
  vaults: readonly SimVault[]
  /**
   * Whether all other clusters are permanently lost. Only then does the user give up their data.
   */
  isAlone(survivor: SimCluster): boolean
}

/** Where a `vault` command runs, and the vault that it names. */
interface Target {
  cluster: SimCluster
  process: NodeProcess
  vault: SimVault
}

const COLD_AFTER_MS = 2_000
/** The pause between two pieces of a large put. */
const PIECE_MS = 3_000
/** The user stops after this many commands, each of which the one before has hinted at. */
const HINTS_MAX = 3
const HINTED = new RegExp(
  `dps-node vault ([a-z-]+)(?: (${VAULT_NAMES.join('|')}))?((?: --[a-z-]+)*)`,
  'g',
)

export class User {
  readonly #components: UserComponents
  readonly #random: Rng
  #isChanging = false
  /** Those that are listed several times are chosen more often. */
  #policies: string[] = []

  constructor(components: UserComponents) {
    this.#components = components
    this.#random = components.journal.world.stream('user')
  }

  /**
   * Adds the vaults, each with a cold policy of its name. The first one is the overflow in half of
   * the runs.
   */
  async addVaults({ processes, consensus }: SimCluster, allMs: number): Promise<void> {
    const { offSite } = processes[0]!.durability
    const others = { hourlyMs: 0, dailyMs: 0, weeklyMs: 0, monthlyMs: 0, lockMs: 0 }
    consensus.commit({ type: 'setRetention', allMs, ...others })
    consensus.commit({ type: 'setUndoWindow', windowMs: 0 })
    const { vaults } = this.#components
    const hasOverflow = this.#random.chance(0.5)
    const policy = { needed: 1, shards: 1, announce: false }
    for (const [at, { name, words, bucket, lockMs }] of vaults.entries()) {
      const cold = { vault: name, afterMs: COLD_AFTER_MS }
      consensus.commit({ type: 'setPolicy', name, policy: { ...policy, cold } })
      const isOverflow = hasOverflow && at === 0
      await offSite.setup.add(name, await recipientOf(words), {
        ...bucket.address,
        isOverflow,
        lockMs,
      })
    }
    const cold = vaults.map(({ name }) => name)
    this.#policies = ['default', ...cold, ...cold]
    if (!hasOverflow) return
    consensus.commit({ type: 'setPolicy', name: 'local', policy: { ...policy, keepLocal: true } })
    this.#policies = ['default', 'default', 'default', ...cold, 'local']
  }

  /**
   * @param options.isLarge sends several extents so slowly that the first ones can become cold
   *   meanwhile
   */
  async put(cluster: SimCluster, { isLarge = false } = {}): Promise<void> {
    const path = `/${this.#random.pick(NAMES)}`
    const policy = this.#random.pick(this.#policies)
    const bytes = this.#components.contents.next(isLarge ? 22 : undefined)
    const pieceBytes = isLarge ? 4 * CHUNK_BYTES : bytes.length
    async function* source() {
      for (let at = 0; at < bytes.length; at += pieceBytes) {
        if (at > 0) await delay(PIECE_MS)
        yield new Uint8Array(bytes.subarray(at, at + pieceBytes))
      }
    }
    await this.#on(
      cluster,
      'put',
      `${path}, ${bytes.length} bytes, ${policy}`,
      async ({ paths }) => {
        for await (const _ of paths.namespace.putStream(source(), path, {
          policy,
          chunkSizeBytes: CHUNK_BYTES,
        }));
      },
    )
  }

  /** Writes over the end of a file and extends it, as the mount does. */
  async change(cluster: SimCluster): Promise<void> {
    const files = filesIn(cluster.state)
    const cold = files.filter(({ fileId }) => coldVaultOf(cluster.state, fileId) !== undefined)
    const { path } = this.#random.pick([...files, ...cold, ...cold, ...cold]) ?? {}
    // Two changes at once would produce content that the checks don't know about.
    if (path === undefined || this.#isChanging) return
    this.#isChanging = true
    await this.#on(cluster, 'change', path, async ({ paths: { editing } }) => {
      const { handle } = await editing.open(path, { client: 'sim', owner: '', canWrite: true })
      try {
        const { file } = handle.named
        const { offset, bytes } = this.#components.contents.changed(file.sizeBytes)
        const added = new Uint8Array(bytes.subarray(offset))
        await file.write(offset, [{ bytes: added, length: added.length }])
      } finally {
        await editing.close(handle)
      }
    })
    this.#isChanging = false
  }

  async remove(cluster: SimCluster, path = `/${this.#random.pick(NAMES)}`): Promise<void> {
    await this.#on(cluster, 'rm', path, ({ paths }) => paths.namespace.remove(path))
  }

  async applyPolicy(cluster: SimCluster): Promise<void> {
    const place = { directoryId: ROOT_DIRECTORY, names: [this.#random.pick(NAMES)] }
    const policy = this.#random.pick(this.#policies)
    await this.#on(cluster, 'policy apply', `/${place.names} ${policy}`, ({ metadata }) =>
      metadata.execute({ type: 'applyPolicy', place, policy }),
    )
  }

  async get(
    cluster: SimCluster,
    file: NamedFile | undefined = this.#random.pick(filesIn(cluster.state)),
  ): Promise<DpsError | undefined> {
    const { journal, contents } = this.#components
    if (file === undefined) return undefined
    return this.#on(cluster, 'get', file.path, async ({ paths }) => {
      const open = await paths.namespace.open(file.path)
      try {
        const pieces: Uint8Array[] = []
        for await (const piece of open.stream()) pieces.push(Buffer.from(piece))
        const expected = contents.bytesOf({ ...file, sizeBytes: open.info.sizeBytes })
        if (!Buffer.concat(pieces).equals(expected))
          journal.fail('bytes', `${file.path} has other bytes`)
      } finally {
        open.close()
      }
    })
  }

  async collect(cluster: SimCluster): Promise<void> {
    await this.#on(cluster, 'gc', '', async () => {
      for (const { durability } of cluster.processes)
        for await (const _ of durability.collector.collect());
    })
  }

  /** Mostly from the newest snapshot. */
  rebuild(cluster: SimCluster, { name, words, bucket }: SimVault): Promise<DpsError | undefined> {
    const choice = this.#random.chance(0.3) ? { atMs: Date.now() - 10_000 } : {}
    return this.#on(cluster, 'vault rebuild', name, ({ durability }) =>
      durability.offSite.setup.rebuild(words, bucket.address, choice),
    )
  }

  async followAlerts(cluster: SimCluster, vault: SimVault): Promise<void> {
    const alerts = vaultAlerts(cluster.state, cluster.vault(vault.name)!, Date.now())
    for (const { message, hint } of alerts) {
      this.#components.journal.note('alert', `${cluster.name} ${message} (${hint})`)
      await this.#follow(cluster, vault, `${message} ${hint}`, HINTS_MAX)
    }
  }

  /** Runs `dps-node vault COMMAND`, and then what its output hints at. */
  async run(
    cluster: SimCluster,
    vault: SimVault,
    command: string,
    hintsLeft = HINTS_MAX,
  ): Promise<void> {
    if (command.includes('--abandoned') && !this.#components.isAlone(cluster)) return
    let output = ''
    const error = await this.#on(cluster, `vault ${command}`, vault.name, async (process) => {
      output = JSON.stringify(await this.#execute({ cluster, process, vault }, command)) ?? ''
      this.#components.journal.note('done', `${cluster.name} ${command} ${output}`)
    })
    // Some hints name only a flag for the same command.
    const hint = error?.hint?.replace(/: (--[a-z-]+)$/, `: dps-node vault ${command} $1`)
    if (hintsLeft > 0) await this.#follow(cluster, vault, hint ?? output, hintsLeft - 1)
  }

  /** @param vault is used for the hints that name no vault */
  async #follow(
    cluster: SimCluster,
    vault: SimVault,
    text: string,
    hintsLeft: number,
  ): Promise<void> {
    for (const [, verb, name, flags] of text.matchAll(HINTED)) {
      this.#components.journal.note('followed hint')
      const named = this.#components.vaults.find((each) => each.name === name)
      await this.run(cluster, named ?? vault, `${verb}${flags}`, hintsLeft)
    }
  }

  async #execute(target: Target, command: string): Promise<unknown> {
    const { setup } = target.process.durability.offSite
    const { name, words, bucket } = target.vault
    const [verb, ...names] = command.split(' --')
    const flags = Object.fromEntries(names.map((name) => [name, true]))
    // These change nothing. The checks restore each snapshot anyway.
    if (verb === 'status' || verb === 'restore') return undefined
    if (verb === 'set') return setup.set(name, bucket.address)
    if (verb === 'take-over') return setup.takeOver(name, words, {}, flags)
    const task = verb === 'run' ? 'backup' : verb
    if (task !== 'backup' && task !== 'prune' && task !== 'check')
      throw new TypeError(`the simulated user can't follow the hint: vault ${command}`)
    const request: VaultTaskRequest = { name, task, ...flags }
    const report = await this.#runTask(target, request)
    if (!report.confirmation) return report
    this.#components.journal.note('confirmed', JSON.stringify(report.losses))
    return this.#runTask(target, { ...request, confirmation: report.confirmation })
  }

  async #runTask({ cluster, process, vault }: Target, request: VaultTaskRequest) {
    const { vaults } = process.durability.offSite
    if (!request.abandoned) return vaults.run(request)
    const end = vault.checker.beginAbandoning(cluster, request.confirmation !== undefined)
    try {
      const report = await process.life.race(vaults.run(request))
      end()
      return report
    } catch (error) {
      // If the caller has only lost its connection to the writer, the prune may still be running
      // there.
      if (cluster.nodes.size === 1 || toDpsError(error).code !== 'UNAVAILABLE') end()
      throw error
    }
  }

  /** Runs a command on any node. @returns its error */
  async #on(
    cluster: SimCluster,
    command: string,
    args: string,
    work: (process: NodeProcess) => Promise<unknown>,
  ): Promise<DpsError | undefined> {
    const { journal } = this.#components
    const process = this.#random.pick(cluster.processes)
    if (process === undefined) return new DpsError('UNAVAILABLE', 'no node runs')
    journal.note(command, `${cluster.name} ${args}`)
    try {
      await process.life.race(work(process))
      return undefined
    } catch (error) {
      if (!(error instanceof DpsError) || error.code === 'INTERNAL') throw error
      journal.note('error', `${cluster.name} ${command}: ${error.message} (${error.hint})`)
      return error
    }
  }
}
