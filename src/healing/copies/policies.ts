/**
 * Lists, creates and removes the cluster's storage policies, and reports how much data the nodes
 * can store under each one.
 */

import { type AbortOptions, DpsError, humanBytes, plural, shellWord } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  builtInPolicy,
  type ContentRecord,
  checkPolicy,
  checkTakesColdFiles,
  clusterPins,
  codeWanted,
  coldBytesExceed,
  copiesWanted,
  DEFAULT_POLICY,
  folderPolicy,
  isInScope,
  isOnlyPast,
  namesOfPath,
  overflowVaultOf,
  type Place,
  type Policy,
  type PolicyLookup,
  pathsWithPolicy,
  plainPolicy,
  policiesOf,
  policyAt,
  policyNamed,
  policyUses,
  ROOT_DIRECTORY,
  type ScopeOptions,
  type StateClient,
  statEntry,
  storedPolicies,
  takesOverflow,
  unknownPolicy,
  usageOf,
  type View,
  vaultNamed,
} from '../../metadata/index.js'
import {
  type Disk,
  type PlacedBytes,
  shortfallOf,
  usableBytes,
  writableBytes,
} from '../../placement/index.js'
import { deadBytesOn } from '../../write/index.js'
import type { BacklogInput } from './backlog.js'
import { bytesOn, lacksMembersToCode, sizeOf } from './backlog.js'
import { filesAt, type HeldBack, heldBackFiles } from './held-back.js'
import { type CopyMember, countedMembers, stayingMembers } from './members.js'
import type { ExtentOverview } from './overview.js'
import {
  checkDriveRedundancy,
  checkRedundancy,
  type ReductionOptions,
  reductionOf,
} from './reductions.js'

export interface PoliciesComponents {
  metadata: StateClient
  members(): ReadonlyMap<string, CopyMember>
  reportOf(peerId: string): { usedBytes: number } | undefined
  overview: Pick<ExtentOverview, 'index'>
}

export interface PolicyInfo extends Policy {
  name: string
  /** True for a built-in policy, which cannot be removed. */
  isBuiltIn: boolean
  /**
   * Number of files and folders that use this policy. Always 0 for built-in policies, whose use is
   * not counted.
   */
  files: number
  /** Number of nodes that can currently accept files. */
  nodes: number
  /** Total size of the additional files that can be stored under this policy. See {@link freeSpaceUnder}. */
  usableBytes: number
  /**
   * True if more than `usableBytes` can currently be stored, because files with this policy can
   * move to the overflow vault. The additional capacity is unknown.
   */
  overflows: boolean
}

/**
 * Built-in policies that are listed alongside the stored ones. They are only examples, because any
 * number of copies and many erasure codes are valid.
 */
const EXAMPLES = ['default', 'public', '2-copies', '5-copies', '2+1', '4+2', '8+3']

/** Maximum number of paths listed in an error message. */
const PATHS_MAX = 3

/**
 * Manages the cluster's storage policies, and checks that the nodes can satisfy a policy before it
 * is set or applied.
 */
export class Policies {
  readonly #components: PoliciesComponents

  constructor(components: PoliciesComponents) {
    this.#components = components
  }

  /** Lists all stored policies, plus examples of the built-in ones. */
  async list(options: AbortOptions = {}): Promise<PolicyInfo[]> {
    const view = await this.#components.metadata.read(options)
    const stored = await storedPolicies(view, options)
    const names = new Set([...EXAMPLES, ...stored.keys()])
    return [...names].map((name) => this.#infoOf(view, name, policyNamed(view, name)!))
  }

  /**
   * Returns a policy along with its usage and the capacity available under it.
   * @throws NOT_FOUND if there is no such policy
   */
  async show(name: string, options: AbortOptions = {}): Promise<PolicyInfo> {
    const view = await this.#components.metadata.read(options)
    const policy = policyNamed(view, name)
    if (policy !== undefined) return this.#infoOf(view, name, policy)
    throw unknownPolicy(name)
  }

  /**
   * Creates or updates a policy.
   *
   * @throws INVALID_ARGUMENT if `checkPolicy` rejects it, NOT_FOUND if its vault doesn't exist
   * @throws FAILED_PRECONDITION if there are too few nodes or zones for it, or if its vault covers
   *   only some folders. Without `force`, a loss of redundancy causes it too
   * @throws RESOURCE_EXHAUSTED if it would keep more files local than the nodes can ever hold,
   *   or if there is not enough space to convert the files that use it
   */
  async set(
    name: string,
    policy: Policy,
    { force, ...options }: ReductionOptions = {},
  ): Promise<PolicyInfo> {
    const { metadata } = this.#components
    checkPolicy(policy)
    this.#checkNodes(policy)
    if (policy.cold !== undefined)
      checkTakesColdFiles(vaultNamed(await metadata.read(options), policy.cold.vault))
    if (policy.keepLocal) await this.#checkRoomForCold(name, policy, options)
    const view = await metadata.read(options)
    this.#checkRoomToSet(view, name, policy)
    await this.#checkRedundancyToSet(view, name, policy, { ...options, force })
    await metadata.execute({ type: 'setPolicy', name, policy }, options)
    return this.show(name, options)
  }

  #checkRedundancyToSet(
    view: View,
    name: string,
    policy: Policy,
    options: ReductionOptions,
  ): Promise<void> {
    // No file uses a policy that doesn't exist yet.
    const policies = policyNamed(view, name) === undefined ? [] : [name]
    return checkDriveRedundancy(view, { policies, ...this.#changeOf(view, name, policy) }, options)
  }

  /** Describes a change after which the files with the policy `name` are stored with `policy`. */
  #changeOf(view: View, name: string, policy: Policy) {
    const nodes = stayingMembers(this.#components.members()).length
    const policyOf = policiesOf(view)
    const changed: PolicyLookup = (each) => (each === name ? policy : policyOf(each))
    return { before: { nodes, policyOf }, after: { nodes, policyOf: changed } }
  }

  async #checkRedundancyToApply(
    view: View,
    path: string,
    policy: Policy,
    { scope, ...options }: ReductionOptions & ScopeOptions,
  ): Promise<void> {
    const place = { directoryId: ROOT_DIRECTORY, names: namesOfPath(path) }
    const name = policyAt(view, place).policy
    const change = this.#changeOf(view, name, policy)
    if (reductionOf(name, change) === undefined) return
    const { directoryId } = statEntry(view, place)
    const source = directoryId === undefined ? undefined : folderPolicy(view, directoryId).from
    async function* affected() {
      for await (const file of filesAt(view, path, options)) {
        const follows = directoryId === undefined || (file.isInherited && file.from === source)
        if (follows && isInScope(scope, file.path)) yield file
      }
    }
    await checkRedundancy(affected(), change, options)
  }

  #checkRoomToSet(view: View, name: string, policy: Policy): void {
    if (overflowVaultOf(view) !== undefined) return
    const before = policiesOf(view)
    const after: PolicyLookup = (each) => (each === name ? policy : before(each))
    const formOf = (policies: readonly string[], policyOf: PolicyLookup) =>
      JSON.stringify(codeWanted(policies, policyOf) ?? copiesWanted(policies, policyOf))
    const changed = this.#groups().filter(
      ({ policies }) => formOf(policies, before) !== formOf(policies, after),
    )
    this.#checkRoomToConvert(before(name), policy, sizeOf(changed), changed)
  }

  /**
   * Throws if there is not enough space to store files under another policy, at the end or on the
   * way there.
   *
   * @param among extent groups that include the files, which are assumed to be spread like them
   */
  #checkRoomToConvert(
    from: Policy,
    to: Policy,
    filesBytes: number,
    among: readonly PlacedBytes[],
  ): void {
    const isInPlace = from.needed !== to.needed || (to.needed > 1 && from.shards !== to.shards)
    if (!isInPlace && to.shards <= from.shards) return
    const share = Math.min(1, filesBytes / Math.max(1, sizeOf(among)))
    const all = this.#groups()
    const disks = this.#disks().map((disk) => {
      const { usedBytes = 0 } = this.#components.reportOf(disk.node) ?? {}
      // Whatever is not placed on a node is mostly garbage and cache.
      const freeBytes = disk.freeBytes + Math.max(0, usedBytes - bytesOn(disk.node, all))
      return { ...disk, freeBytes, capacityBytes: freeBytes + share * bytesOn(disk.node, among) }
    })
    const shortfall = shortfallOf({ disks, scheme: to, filesBytes, isInPlace })
    if (shortfall === undefined || shortfall.bytesPerDisk === Infinity) return
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      `not enough free space to store ${humanBytes(filesBytes)} of files with this policy: each node or protected disk would need ${humanBytes(shortfall.bytesPerDisk)} more`,
      { hint: 'add a disk, or free up space; see: dps-node node ls' },
    )
  }

  /**
   * Returns the free space for new files in the root folder, from the local replica. Returns
   * undefined if an overflow vault makes it unknown, or if no node accepts files.
   */
  async freeSpace(options: AbortOptions = {}): Promise<number | undefined> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const { policy: name } = policyAt(view, { directoryId: ROOT_DIRECTORY, names: [] })
    const { usableBytes, overflows, nodes } = this.#infoOf(view, name, policiesOf(view)(name))
    return overflows || nodes === 0 ? undefined : usableBytes
  }

  #groups() {
    return this.#components.overview.index?.groups() ?? []
  }

  async #checkRoomForCold(name: string, policy: Policy, options: AbortOptions): Promise<void> {
    const view = await this.#components.metadata.read(options)
    const hasPolicy = ({ policies }: ContentRecord) =>
      policies.some((each) => plainPolicy(each.policy) === name && !isOnlyPast([each.policy]))
    const roomBytes = this.capacityFor(policy)
    if (await coldBytesExceed(view, roomBytes, hasPolicy, options)) throw tooLargeToKeep(roomBytes)
  }

  /**
   * Returns the total size of the files that would fit under a policy if the nodes dropped
   * everything except `staying`, including their garbage and cache. A node's reserved space does
   * not count as available.
   */
  capacityFor(policy: Policy, staying: readonly PlacedBytes[] = []): number {
    const emptied = this.#disks().map((disk) => {
      const { usedBytes = 0 } = this.#components.reportOf(disk.node) ?? {}
      return {
        ...disk,
        freeBytes: disk.freeBytes + Math.max(0, usedBytes - bytesOn(disk.node, staying)),
      }
    })
    return usableBytes(emptied, policy)
  }

  #checkNodes({ needed, shards, zones = 1 }: Policy): void {
    const disks = this.#disks()
    if (disks.length < shards) {
      const what =
        needed === 1
          ? plural(shards, 'copy needs', 'copies need')
          : `${needed}+${shards - needed} needs`
      const message = `${what} ${plural(shards, 'node')}, but only ${disks.length} can store files right now`
      throw new DpsError('FAILED_PRECONDITION', message, {
        hint: 'start more nodes, or choose fewer copies; see: dps-node node ls',
      })
    }
    const zonesNow = new Set(disks.map(({ zone }) => zone)).size
    if (zonesNow >= zones) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the policy needs ${plural(zones, 'zone')}, but the nodes are in only ${zonesNow}`,
      {
        hint: 'start nodes with a different --zone; see: dps-node node ls',
      },
    )
  }

  /**
   * Sets the policy of a file, or of a folder and everything below it that has no policy of its
   * own. The copies are adjusted in the background.
   *
   * @param name the policy. `default` makes the file or folder inherit the policy of its parent
   *   folder.
   * @returns the policy that is now in effect
   * @throws FAILED_PRECONDITION if there are too few nodes, or if files would lose redundancy and
   *   `force` is not set
   * @throws RESOURCE_EXHAUSTED if there is not enough free space for the copies
   */
  async apply(
    path: string,
    name: string,
    {
      version: expected,
      force,
      scope,
      ...options
    }: ReductionOptions & ScopeOptions & { version?: number } = {},
  ): Promise<PolicyInfo> {
    const { metadata } = this.#components
    const place = { directoryId: ROOT_DIRECTORY, names: namesOfPath(path) }
    const view = await metadata.read(options)
    const parent = { ...place, names: place.names.slice(0, -1) }
    const inherits = name === DEFAULT_POLICY && place.names.length > 0
    const next = policiesOf(view)(inherits ? policyAt(view, parent).policy : name)
    if (name !== DEFAULT_POLICY) {
      const policy = await this.show(name, options)
      // Like `default`, `public` stores one copy per node while there are too few nodes.
      if (name !== 'public') this.#checkNodes(policy)
      this.#checkRoom(view, place, policy)
    } else if (overflowVaultOf(view) === undefined) {
      this.#checkRoom(view, place, next)
    }
    await this.#checkRedundancyToApply(view, path, next, { ...options, force, scope })
    await metadata.execute({ type: 'applyPolicy', place, policy: name, expected }, options)
    return this.show(policyAt(await metadata.read(options), place).policy, options)
  }

  /**
   * Counts the files at or below a path that cannot be stored as their policy specifies. Returns
   * undefined if there are none.
   */
  async heldBack(path: string, options: AbortOptions = {}): Promise<HeldBack | undefined> {
    return heldBackFiles(await this.#components.metadata.read(options), path, options)
  }

  /**
   * Throws if there is not enough free space to store the files under the new policy. If there is
   * an overflow vault, only files that must stay on the nodes have to fit.
   */
  #checkRoom(view: View, place: Place, policy: Policy): void {
    const now = policiesOf(view)(policyAt(view, place).policy)
    const { directoryId, sizeBytes } = statEntry(view, place)
    const files = directoryId === undefined ? sizeBytes : usageOf(view, directoryId).files.bytes
    if (overflowVaultOf(view) !== undefined) {
      const roomBytes = this.capacityFor(policy)
      if ((policy.keepLocal || policy.announce) && files > roomBytes)
        throw tooLargeToKeep(roomBytes)
      return
    }
    // Duplicates and cold files count towards a folder's size, but take no space on the nodes.
    const groups = this.#groups()
    this.#checkRoomToConvert(now, policy, Math.min(files, sizeOf(groups)), groups)
  }

  /**
   * Removes a policy that is no longer in use.
   * @throws FAILED_PRECONDITION if files still use the policy. The error lists some of their paths.
   *   Without `force`, it is thrown too if resetting a built-in policy would reduce redundancy
   */
  async remove(name: string, { force, ...options }: ReductionOptions = {}): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const files = policyUses(view, name)
    if (files > 0) throw await this.#inUse(view, name, files, options)
    const builtIn = builtInPolicy(name)
    if (builtIn) await this.#checkRedundancyToSet(view, name, builtIn, { ...options, force })
    await metadata.execute({ type: 'removePolicy', name }, options)
  }

  async #inUse(view: View, name: string, files: number, options: AbortOptions): Promise<DpsError> {
    const paths = await pathsWithPolicy(view, name, PATHS_MAX, options)
    const others = files - paths.length
    const [path] = paths
    if (path === undefined) {
      for await (const pin of clusterPins(view, options)) {
        if (pin.policy !== name) continue
        const cid = formatCid(cidOfBytes(pin.fileId))
        return new DpsError('FAILED_PRECONDITION', `the policy '${name}' is in use by ${cid}`, {
          hint: `switch it to another policy: dps-node pin add ${cid} --policy default`,
        })
      }
      const message = `${plural(files, 'file in the trash uses', 'files in the trash use')} the policy '${name}'`
      return new DpsError('FAILED_PRECONDITION', message, {
        hint: 'to delete them permanently: dps-node trash empty',
      })
    }
    const more = others === 0 ? '' : ` and ${others} more`
    const message = `the policy '${name}' is in use by ${paths.join(', ')}${more}`
    return new DpsError('FAILED_PRECONDITION', message, {
      hint: `switch it to another policy: dps-node policy apply ${shellWord(path)} default`,
    })
  }

  /**
   * Returns how many more bytes of files the cluster could store under the default policy if a node
   * gained `freeBytes` of space.
   *
   * @param peerId the node, or an empty string for a new node that would join
   */
  async additionalBytes(
    peerId: string,
    freeBytes: number,
    options: AbortOptions = {},
  ): Promise<number> {
    const policy = await this.show(DEFAULT_POLICY, options)
    const disks = this.#disks()
    const after = disks.map((disk) =>
      disk.node === peerId ? { ...disk, freeBytes: disk.freeBytes + freeBytes } : disk,
    )
    if (peerId === '')
      after.push({ id: '', node: '', zone: '', freeBytes, capacityBytes: freeBytes })
    return Math.max(0, usableBytes(after, policy) - usableBytes(disks, policy))
  }

  /**
   * Returns how many bytes the given node contributes to the cluster's remaining capacity under the
   * default policy.
   */
  async capacityAddedBy(peerId: string, options: AbortOptions = {}): Promise<number> {
    const policy = await this.show(DEFAULT_POLICY, options)
    const others = this.#disks().filter(({ node }) => node !== peerId)
    return Math.max(0, usableBytes(this.#disks(), policy) - usableBytes(others, policy))
  }

  /**
   * Returns the space for new files under the default policy, in bytes. It is undefined if they can
   * overflow, or while a member has not reported its space yet.
   */
  freeBytes(view: View): number | undefined {
    const { overflows, usableBytes } = this.#infoOf(
      view,
      DEFAULT_POLICY,
      policiesOf(view)(DEFAULT_POLICY),
    )
    const disks = this.#disks()
    const isKnown = disks.length > 0 && disks.every(({ node }) => this.#components.reportOf(node))
    return overflows || !isKnown ? undefined : usableBytes
  }

  #infoOf(view: View, name: string, policy: Policy): PolicyInfo {
    const disks = this.#disks()
    return {
      ...policy,
      name,
      isBuiltIn: builtInPolicy(name) !== undefined,
      files: policyUses(view, name),
      nodes: disks.length,
      usableBytes: freeSpaceUnder(name, {
        groups: this.#groups(),
        members: this.#components.members(),
        policyOf: policiesOf(view),
      }),
      overflows:
        !policy.keepLocal &&
        !policy.announce &&
        disks.length > 0 &&
        takesOverflow(view, overflowVaultOf(view)),
    }
  }

  #disks(): Disk[] {
    return disksOf(this.#components.members())
  }
}

function tooLargeToKeep(roomBytes: number): DpsError {
  const message = `these files don't all fit on the nodes, which can hold at most ${humanBytes(roomBytes)}`
  return new DpsError('RESOURCE_EXHAUSTED', message, {
    hint: 'choose a smaller folder, or add a disk; see: dps-node node ls',
  })
}

/**
 * Returns the total size of the files that can still be put under a policy. This is the figure that
 * `status`, `df`, WebDAV and `put` show. It includes the space of removed files that a lack of space
 * would reclaim, and follows the write path when too few members are left for the policy.
 */
export function freeSpaceUnder(name: string, input: BacklogInput): number {
  const { groups, members, policyOf } = input
  const compactable = groups.filter(
    ({ hasDeadBytes, policies }) => hasDeadBytes && !lacksMembersToCode(policies, input),
  )
  const disks = disksOf(members).map((disk) => {
    const deadBytes = deadBytesOn(compactable, (peerId) => peerId === disk.node)
    return { ...disk, freeBytes: disk.freeBytes + deadBytes }
  })
  const policy = policyOf(name)
  const drained = [...members.values()].filter(
    ({ kind, answers, leaves, overlaps }) => kind === 'full-time' && answers && leaves && !overlaps,
  )
  const copiesMin = policy.minCopies ?? Math.min(2, policy.shards, disks.length + drained.length)
  return writableBytes(disks, policy, { copies: copiesWanted([name], policyOf), copiesMin })
}

/** Returns the nodes that can accept files, each modelled as a single disk. */
export function disksOf(members: ReadonlyMap<string, CopyMember>): Disk[] {
  const open = [...countedMembers(members).values()].filter(({ takes }) => takes)
  return open.map(({ peerId, ...disk }) => ({ ...disk, id: peerId, node: peerId }))
}
