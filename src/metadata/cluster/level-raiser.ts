/**
 * Raises the cluster's feature level, and explains why a drive below `WRITABLE_LEVEL` is read-only.
 * `commands/table.ts` decides which commands run at which level.
 */
import {
  type AbortOptions,
  DpsError,
  raceSignal,
  SerialQueue,
  shellWord,
} from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import { peerOf } from '../../raft/index.js'
import type { MemberClient, StateClient } from '../client/index.js'
import { memberTitle } from '../members/index.js'
import { programLevel, readFeatureLevel, WRITABLE_LEVEL } from '../state-machine/index.js'
import { listUnbound } from '../users/index.js'
import { bindAll } from '../workers/index.js'
import type { ClusterMembership } from './membership.js'

export interface LevelRaiserComponents {
  membership: ClusterMembership
  metadata: StateClient
  client: MemberClient | undefined
}

/** The feature level of each other machine, by its host's peer id. It is 0 without a response. */
type Levels = ReadonlyMap<string, number>

/** A refused write waits this long for a machine that is off. */
const PROBE_TIMEOUT_MS = 3_000
const COMMAND_TIMEOUT_MS = 10_000

/** Raises the feature level to the highest one that all machines support. Any member may do so. */
export class LevelRaiser {
  readonly #components: LevelRaiserComponents
  readonly #queue = new SerialQueue()
  /** The probes in flight, which concurrent callers share. */
  #probing: Promise<Levels> | undefined
  /** The outcome of the last probes. */
  #levels: Levels = new Map()

  constructor(components: LevelRaiserComponents) {
    this.#components = components
  }

  /** The level recorded in the state, or this program's level if there is no replica. */
  get level(): number {
    const { replica } = this.#components.membership
    return replica === undefined ? programLevel() : readFeatureLevel(replica.machine)
  }

  /** Raises the level as far as the other machines allow, and waits until this replica has it. */
  async raise({ signal }: AbortOptions = {}): Promise<void> {
    if (this.level >= programLevel()) return
    const { membership, metadata } = this.#components
    const { clusterId } = membership.current
    const options = { signal, clusterId, timeoutMs: COMMAND_TIMEOUT_MS }
    // A member that has just joined or returned may know neither the level nor all members.
    await metadata.read(options)
    if (this.level >= programLevel()) return
    this.#probing ??= this.#probe().finally(() => {
      this.#probing = undefined
    })
    const probed = await raceSignal(this.#probing, signal)
    // A machine may have been removed or added while the probes were in flight.
    this.#levels = new Map(this.#otherMachines().map((host) => [host, probed.get(host) ?? 0]))
    const level = Math.min(programLevel(), ...this.#levels.values())
    if (level < WRITABLE_LEVEL) return
    const commit = async () => {
      if (level <= this.level) return
      if (this.level < WRITABLE_LEVEL) await this.#bindGrants(options)
      await metadata.execute({ type: 'raiseLevel', level }, options)
      await metadata.read(options)
    }
    await raceSignal(this.#queue.run(commit), signal)
  }

  /**
   * Raises the level so that the drive accepts writes.
   *
   * @throws UNAVAILABLE while a machine is too old or doesn't respond. That is also the code of a
   *   drive without a quorum, so devices and mounts keep their changes and retry
   */
  async makeWritable(options: AbortOptions = {}): Promise<void> {
    await this.raise(options)
    const cause = this.#explain()
    if (cause !== undefined) throw new DpsError('UNAVAILABLE', cause.message, { hint: cause.hint })
  }

  /** Returns a fact if the drive is read-only because of its level, as of the last probes. */
  facts(): Fact[] {
    const cause = this.#explain()
    return cause === undefined ? [] : [{ code: 'update-required', cause }]
  }

  /**
   * Binds all permissions to their folders while the drive is still read-only. Otherwise a move
   * could give somebody access to a folder through a permission that refers to a name.
   */
  async #bindGrants(options: AbortOptions): Promise<void> {
    const { metadata } = this.#components
    const unbound = await listUnbound(await metadata.read(options), options)
    if (unbound.length === 0) return
    await metadata.execute({ type: 'raiseLevel', level: WRITABLE_LEVEL - 1 }, options)
    await bindAll(metadata, unbound, options)
  }

  async #probe(): Promise<Levels> {
    const { membership, client } = this.#components
    const { clusterId } = membership.current
    const levels = await Promise.all(
      this.#otherMachines().map(async (peerId) => {
        const options = { timeoutMs: PROBE_TIMEOUT_MS }
        const probe = await client?.probe(peerId, clusterId, options).catch(() => undefined)
        return [peerId, probe?.level ?? 0] as const
      }),
    )
    return new Map(levels)
  }

  /**
   * Returns the hosts of the other machines. A host's program also runs its disk members, so a disk
   * that is unplugged doesn't hold the level back.
   */
  #otherMachines(): string[] {
    const { members, current } = this.#components.membership
    const hostOf = (peerId: string) => {
      const { machine } = members.records.find((record) => record.peerId === peerId) ?? {}
      return machine !== undefined && members.isMember(machine) ? machine : peerId
    }
    const own = hostOf(peerOf(current.nodeId))
    return [...new Set(members.others().map(hostOf))].filter((host) => host !== own)
  }

  #explain(): { message: string; hint: string } | undefined {
    if (this.level >= WRITABLE_LEVEL) return undefined
    const { records } = this.#components.membership.members
    const awaited = this.#otherMachines()
      .map((host) => ({ name: memberTitle(records, host), level: this.#levels.get(host) }))
      .filter(({ level = WRITABLE_LEVEL }) => level < WRITABLE_LEVEL)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
    if (awaited.length === 0) return undefined
    const reasons = awaited.map(
      ({ name, level }) =>
        `${name} ${level === 0 ? 'is not responding' : 'runs an older version of dps-node'}`,
    )
    const names = awaited.map(({ name }) => name)
    const without = names.length === 1 ? 'it' : names[0]
    return {
      message: `the drive is read-only until all of its machines are updated and online: ${reasons.join(', ')}`,
      hint: `update and start dps-node on ${names.join(' and ')}, and the drive will resume automatically. To continue without ${without}, run: dps-node cluster remove ${shellWord(names[0]!)}`,
    }
  }
}
