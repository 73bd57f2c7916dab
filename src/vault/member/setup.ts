/**
 * Adds, changes, takes over and removes vaults, and rebuilds a cluster from a vault.
 *
 * No transaction covers both the store and the replicated state. So an operation that involves the
 * store validates its settings and accesses the store first, and records the result in the cluster
 * last. A wrong address or wrong credentials therefore leave the cluster unchanged. Once `add` has
 * uploaded a key, or `rebuild` has replaced the cluster, the caller can no longer cancel, because
 * stopping there would leave a key without a vault, or a cluster without its vault.
 *
 * Most of the checks here prevent data loss:
 *
 * - A new vault needs a location without another vault. The location must be outside the data
 *   directory, which it would be lost with, and outside the drive, where it would back itself up.
 * - A vault with cold files holds their only copy. It can't be removed, and it can't be moved to an
 *   incomplete or older copy of itself unless the user forces a take-over.
 * - A cluster can only take over a vault from its own history, because it would prune the snapshots
 *   of an unrelated cluster.
 * - A rebuilt cluster treats the vault as read-only until the user takes it over, because the
 *   rebuild may be a rehearsal while the original cluster is still running.
 *
 * See docs/internals/vaults.md for how a take-over stops the previous owner.
 */

import { randomBytes } from 'node:crypto'
import { realpath, rm } from 'node:fs/promises'
import { basename, dirname, join, normalize, sep } from 'node:path'
import {
  type AbortOptions,
  DAY_MS,
  DpsError,
  humanBytes,
  isWithin,
  MINUTE_MS,
  SerialQueue,
  type WallClock,
  wireBytes,
} from '../../base/index.js'
import type { KeptScratch } from '../../localfs/index.js'
import {
  applyRetentionSettings,
  blockAt,
  type Cluster,
  type ContentRecord,
  canExclude,
  checkExcludesNothing,
  checkNewVault,
  checkOverflow,
  checkTakesColdFiles,
  coldBytesExceed,
  coldRuleOf,
  emptyVaultState,
  hasColdContents,
  isInS3,
  isVaultHealthy,
  listVaults,
  type MemberKeys,
  overflowVaultOf,
  placeOf,
  plainPath,
  type RebuildOutcome,
  retiredObjects,
  SETTINGS_CHARS_MAX,
  type StateClient,
  statEntry,
  storedPolicies,
  type VaultRecord,
  type VaultSettings,
  type VaultState,
  type View,
  vaultNamed,
} from '../../metadata/index.js'
import { blockHash, HISTORY_KEY_BYTES, HistoryKey, parseNote } from '../../signed-history/index.js'
import { decodeCatalog } from '../format/catalog.js'
import { isObjectName, isObjectSize, PART_BYTES, VAULT_FOLDERS } from '../format/envelope.js'
import { keyObject } from '../format/keys.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import { lockEnd } from '../plan/lock-times.js'
import { notKept, VaultObjects } from '../repository/objects.js'
import { PackReader, unlessCorrupt } from '../repository/pack-reader.js'
import { sealBlob } from '../repository/packer.js'
import {
  type SnapshotChoice,
  UnlockedVault,
  type UnlockInit,
} from '../repository/unlocked-vault.js'
import { openStore } from '../stores/open-store.js'
import type {
  NewObject,
  ObjectStore,
  StoreCreateOptions,
  VaultAddress,
  VaultLogin,
} from '../stores/store.js'
import { isOfChain } from '../tasks/branches.js'
import { isCatalogStale } from '../tasks/catalog.js'
import { discardSetupObject } from '../tasks/executor.js'
import { purgesOf } from '../tasks/prune.js'
import { newKey } from '../tasks/turn.js'
import type { Repositories } from './repositories.js'
import { readOnlyError } from './schedule.js'

export interface VaultSetupComponents {
  metadata: StateClient
  cluster: Pick<Cluster, 'rebuild'>
  memberKeys: Pick<MemberKeys, 'add' | 'createSecret' | 'find'>
  repositories: Pick<Repositories, 'encryptLogin' | 'loginOf' | 'indexPath' | 'moveIndex'>
  /** The pack tables that the inspection before a rebuild has read, by the vault's location. */
  vaultTables: Pick<KeptScratch, 'copy'>
  /** The cluster-wide clock. */
  clock: WallClock
  /** Returns how many more bytes of files the nodes can store. */
  usableBytes(options: AbortOptions): Promise<number>
  /** Checks whether a folder is on the same disk as any of this node's own data. */
  isOnOwnDisk(folder: string): Promise<boolean>
  dataDir: string
  peerId: string
}

/**
 * Changes to a vault's settings. An omitted setting keeps its current value, or gets its default in
 * a new vault.
 */
export type VaultChanges = Partial<
  VaultAddress &
    Pick<VaultSettings, 'paths' | 'excludedPaths' | 'limitBytesPerSecond' | 'lockMs' | 'isOverflow'>
> & {
  login?: VaultLogin
  /** Folders to exclude in addition to those that the vault excludes already. */
  addedExclusions?: readonly string[]
  /** Adds `paths` to the folders that were chosen before, instead of replacing them. */
  keepsPaths?: boolean
}

const DEFAULTS: VaultSettings = {
  location: '',
  endpoint: '',
  region: '',
  ca: '',
  login: new Uint8Array(0),
  recipient: '',
  paths: ['/'],
  limitBytesPerSecond: 0,
  lockMs: 0,
  isReadOnly: false,
}
/**
 * Maximum Object Lock duration. Locks are renewed automatically, so a longer duration adds no
 * protection. The limit also guards against typos, because a lock can't be shortened.
 */
const LOCK_MS_MAX = 366 * DAY_MS
const LIMIT_BYTES_MIN = 1024

type AddOptions = Omit<StoreCreateOptions, 'isLocked'> & { dryRun?: boolean }
type WaitOptions = AbortOptions & Pick<UnlockInit, 'onWait'>

/** A vault's settings, together with the unencrypted credentials of its store. */
interface Access {
  settings: VaultSettings
  login: VaultLogin | undefined
}

interface NewVault {
  name: string
  /** The id of the vault record that this one replaces, or an empty string if there is none. */
  formerId: string
  /**
   * The id of the existing local index that the new record takes over.
   *
   * @default formerId
   */
  indexId?: string
  access: Access
  state: Partial<VaultState>
}

/**
 * Manages the configuration of vaults. Each method accesses the store first, and leaves the cluster
 * unchanged if that fails.
 */
export class VaultSetup {
  readonly #components: VaultSetupComponents
  readonly #adding = new SerialQueue()
  /**
   * The last vault whose key was uploaded to its store, but whose record may not have been
   * committed yet.
   */
  #unrecorded: NewVault | undefined

  constructor(components: VaultSetupComponents) {
    this.#components = components
  }

  /**
   * Creates a vault, with this node as its writer. The call is idempotent: a retry with the same
   * recipient completes an interrupted attempt, or does nothing if the vault already exists.
   *
   * @param recipient the public key that is derived from the vault's 24 words
   * @param options.dryRun only creates the bucket or folder, and tests writing and reading there
   * @throws ALREADY_EXISTS if the name is taken or the location already contains a vault
   * @throws INVALID_ARGUMENT if the settings are not valid
   * @throws FAILED_PRECONDITION if the vault can't be used as the overflow
   * @throws any error from the store
   */
  async add(
    name: string,
    recipient: string,
    changes: VaultChanges,
    options: AddOptions = {},
  ): Promise<{ isOnOwnDisk: boolean }> {
    const add = () => this.#add(name, recipient, changes, options)
    await (options.dryRun ? add() : this.#adding.run(add))
    const { location = '' } = changes
    return { isOnOwnDisk: !isInS3({ location }) && (await this.#components.isOnOwnDisk(location)) }
  }

  async #add(
    name: string,
    recipient: string,
    changes: VaultChanges,
    { dryRun = false, needsBucket, needsEmptyFolder, ...options }: AddOptions,
  ): Promise<void> {
    const { metadata, memberKeys, clock } = this.#components
    const view = await metadata.read(options)
    const isRepeated = ({ name: other, settings }: Pick<VaultRecord, 'name' | 'settings'>) =>
      other === name &&
      settings.recipient === recipient &&
      settings.location === changes.location &&
      settings.endpoint === (changes.endpoint ?? '')
    if (listVaults(view).some(isRepeated)) return
    checkNewVault(view, name)
    // Once the key is in the store, cancellation is ignored, so that the key is not left there
    // without a vault record.
    const toTheEnd = { ...options, signal: undefined }
    const begun = this.#unrecorded
    if (begun && isRepeated({ name: begun.name, settings: begun.access.settings }))
      return dryRun ? undefined : this.#record(begun, toTheEnd)
    const access = await this.#changed({ ...DEFAULTS, recipient }, changes, view)
    checkOverflow(view, { name, settings: access.settings })
    const { location, lockMs } = access.settings
    await withStore(access, async (store) => {
      await store.create({ ...options, isLocked: lockMs > 0, needsBucket, needsEmptyFolder })
      const objects = new VaultObjects({ store, location, landmarks: async () => [] })
      for (const folder of VAULT_FOLDERS) {
        if ((await objects.list(folder, options)).length === 0) continue
        throw new DpsError('ALREADY_EXISTS', `there is already a vault at ${location}`, {
          hint: `choose another location. If the vault belongs to this cluster, continue using it with: dps-node vault take-over ${name} LOCATION`,
        })
      }
      objects.checkAllSeen()
      await tryStore(store, { location, isLocked: dryRun && lockMs > 0 }, options)
      if (dryRun) return
      const key = await newKey(memberKeys, view, access.settings)
      const stored = keyObject(key)
      await objects.put(stored, toTheEnd)
      const lockedUntilMs = lockMs > 0 ? lockEnd(store.now(), lockMs) : 0
      try {
        checkIsOutside(await metadata.read(toTheEnd), location, stored)
        if (lockMs > 0) await lockKey(store, stored.name, lockedUntilMs, toTheEnd)
        await objects.pointTo('keys', stored.name, toTheEnd)
      } catch (error) {
        for (const version of objects.versionsOf(stored.name))
          await discardSetupObject(store, version).catch(() => {})
        throw error
      }
      const state = {
        keys: [key],
        lockedUntilMs,
        prunedAtMs: clock.now(),
        purges: await purgesOf(view),
      }
      await this.#record({ name, formerId: '', access, state }, toTheEnd)
    })
  }

  async #record(vault: NewVault, options: AbortOptions): Promise<void> {
    this.#unrecorded = vault
    await this.#put(vault, options)
    this.#unrecorded = undefined
  }

  /**
   * Changes the settings of a vault. If `location` is given, this node becomes the vault's writer.
   *
   * @throws NOT_FOUND if the vault doesn't exist, or is not at the new location
   * @throws INVALID_ARGUMENT if the settings are not valid
   * @throws FAILED_PRECONDITION if the vault has cold files and the copy at the new location is
   *   incomplete, or if the vault can't be used as the overflow
   * @throws any error from the store
   */
  async set(name: string, changes: VaultChanges, options: AbortOptions = {}): Promise<void> {
    const { metadata, repositories, peerId } = this.#components
    const view = await metadata.read(options)
    const vault = vaultNamed(view, name)
    const access = await this.#changed(vault.settings, changes, view)
    const { settings } = access
    if (await takesColdFiles(view, name)) checkTakesColdFiles({ name, settings })
    const { isOverflow, lockMs, location, endpoint, region, ca } = changes
    const ofAccess = [location, endpoint, region, ca, changes.login]
    if (isOverflow && settings.isReadOnly) throw readOnlyError(name)
    if (isOverflow === false) await this.#checkRoomToReturn(view, name, options)
    if (lockMs || ofAccess.some((value) => value !== undefined))
      await checkAccess(vault, access, options)
    const login =
      changes.login === undefined ? settings.login : await repositories.encryptLogin(access.login)
    const writer = changes.location === undefined ? vault.writer : peerId
    if (await this.#losesColdFiles(vault, access, writer, options))
      throw partialCopy(vault.name, access)
    await metadata.execute(
      {
        type: 'putVault',
        id: vault.id,
        formerId: vault.id,
        name,
        settings: { ...settings, login },
        writer,
      },
      options,
    )
  }

  /**
   * Checks whether a vault with cold files would be moved to an incomplete or older copy of itself.
   * Other files would simply be backed up again, but cold files would be lost together with the old
   * location. The check doesn't download any packs.
   */
  async #losesColdFiles(
    from: VaultRecord,
    to: Access,
    writer: string,
    options: AbortOptions,
  ): Promise<boolean> {
    const { location, endpoint } = to.settings
    // On a different machine, the same path is a different folder.
    const isSameMachine = isInS3(to.settings) || writer === from.writer
    if (isSameMachine && location === from.settings.location && endpoint === from.settings.endpoint)
      return false
    const isWhole = await withStore(to, async (store) => {
      const listed = await store.list('packs/', options)
      // Read the state after the listing, because the previous writer may have offloaded more files
      // in the meantime.
      const view = await this.#components.metadata.read(options)
      if (!hasColdContents(view, from.name)) return true
      const { id, state } = vaultNamed(view, from.name)
      const retired = new Set(retiredObjects(view, id).flat())
      const packs = listed.filter(({ name }) => isObjectName('packs', name) && !retired.has(name))
      const copied = new Set(
        packs.flatMap(({ name, sizeBytes }) =>
          isObjectSize(sizeBytes) || state.damagedPacks.includes(name) ? name : [],
        ),
      )
      // The count alone is not enough, because it may include packs that have since been pruned
      // from the original.
      const named = await this.#packsInCatalog(store, state.catalog, options)
      return (
        copied.size >= state.packs &&
        packs.every(({ name }) => copied.has(name)) &&
        named?.every((name) => copied.has(name) || retired.has(name) || isCatalogStale(state))
      )
    })
    return !isWhole
  }

  /**
   * Returns the packs that a catalog lists: all tree packs and a sample of the data packs. Returns
   * undefined if the catalog is missing or corrupt.
   */
  async #packsInCatalog(
    store: ObjectStore,
    catalog: string,
    options: AbortOptions,
  ): Promise<string[] | undefined> {
    if (catalog === '') return []
    const version = await store.find(catalog, options)
    if (version === undefined) return undefined
    const keyOf = (id: string) => this.#components.memberKeys.find(id, options)
    const reader = new PackReader({ store, keyOf, versionsOf: () => [version] })
    return reader
      .onlyBlob(catalog, options)
      .then((bytes) => decodeCatalog(catalog, bytes).objects)
      .then((names) => names.filter((name) => isObjectName('packs', name)), unlessCorrupt)
      .finally(() => reader.close())
  }

  /**
   * Checks that the nodes have enough free space for the files that must be recalled when a vault
   * stops being the overflow. The check is skipped for an unhealthy vault, so that it can be
   * replaced.
   *
   * @throws RESOURCE_EXHAUSTED if the files don't fit
   */
  async #checkRoomToReturn(view: View, name: string, options: AbortOptions): Promise<void> {
    if (!isVaultHealthy(view, name)) return
    const freeBytes = await this.#components.usableBytes(options)
    const hasOverflowed = (content: ContentRecord) =>
      content.vault === name && coldRuleOf(view, content)?.afterMs === Number.POSITIVE_INFINITY
    if (!(await coldBytesExceed(view, freeBytes, hasOverflowed, options))) return
    const message = `the files that were moved to '${name}' would have to move back, but the nodes have only ${humanBytes(freeBytes)} of free space`
    throw new DpsError('RESOURCE_EXHAUSTED', message, {
      hint: `add a disk, or delete files and empty the trash; see: dps-node vault status ${name}`,
    })
  }

  /**
   * Removes a vault from the cluster's configuration. Its objects stay in the store.
   *
   * @throws NOT_FOUND if the vault doesn't exist
   * @throws FAILED_PRECONDITION if the vault has cold files or a policy refers to it
   */
  async remove(name: string, options: AbortOptions = {}): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    vaultNamed(view, name)
    const policy = await coldPolicyOf(view, name)
    if (policy !== undefined) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `the policy '${policy}' keeps cold files in the vault '${name}'`,
        {
          hint: `set the policy without --cold-after to bring the files back; see: dps-node policy show ${policy}`,
        },
      )
    }
    await metadata.execute({ type: 'removeVault', name }, options)
  }

  /**
   * Makes this cluster the owner of an existing vault by adding a new key to it. The previous owner
   * stops writing when it sees that key.
   *
   * @param options.force takes over even if the newest snapshot is not part of this cluster's
   *   history, or if the copy at a new location is incomplete
   * @throws FAILED_PRECONDITION if the vault belongs to an unrelated cluster, and any error from
   *   `UnlockedVault.open`
   */
  async takeOver(
    name: string,
    words: string,
    changes: VaultChanges,
    { force = false, ...options }: AbortOptions & { force?: boolean } = {},
  ): Promise<void> {
    const { metadata, memberKeys, clock, peerId } = this.#components
    const view = await metadata.read(options)
    const former =
      changes.location === undefined
        ? vaultNamed(view, name)
        : listVaults(view).find((each) => each.name === name)
    if (former === undefined) checkNewVault(view, name)
    // The folders are validated below, once the folders of the newest snapshot are known.
    const { paths: _, excludedPaths: __, ...ofAccess } = changes
    const given = await this.#changed(former?.settings ?? DEFAULTS, ofAccess)
    await this.#unlocked(given, words, options, async (vault) => {
      if (vault.formatError) throw vault.formatError
      vault.checkAllSeen()
      await checkBelongs(view, name, vault, options)
      const newest = vault.snapshots.at(-1)
      const before = former?.settings ?? { ...DEFAULTS, ...settingsIn(newest) }
      const isOverflow =
        before.isOverflow === true && (overflowVaultOf(view)?.name ?? name) === name
      const access = await this.#changed(
        { ...before, recipient: vault.recipient, isReadOnly: false, isOverflow },
        changes,
        view,
      )
      checkOverflow(view, { name, settings: access.settings })
      if (await takesColdFiles(view, name))
        checkExcludesNothing({ name, settings: access.settings })
      if (!force) {
        const unknown = newest && !isOfChain(view, newest) ? newest : undefined
        if (former && (await this.#losesColdFiles(former, access, peerId, options)))
          throw partialCopy(name, access, unknown)
        if (unknown)
          throw new DpsError('FAILED_PRECONDITION', `the vault has ${unknownText(unknown)}`, {
            hint: 'rebuild from that snapshot on a new node. To continue without its changes: --force',
          })
      }
      const found = await this.#stateOf(vault)
      const key = await newKey(memberKeys, view, access.settings)
      await vault.repository.put(keyObject(key), options)
      await vault.repository.pointTo('keys', keyObject(key).name, options)
      const lacking =
        former?.state.keys.filter(({ id }) => !found.keys.some((each) => each.id === id)) ?? []
      const { catalog, pendingCatalogs } = former?.state ?? emptyVaultState()
      const keys = [...lacking, ...found.keys, key]
      const packs = former?.state.packs ?? found.packs
      const state = { ...found, keys, packs, catalog, pendingCatalogs, prunedAtMs: clock.now() }
      await this.#put({ name, formerId: former?.id ?? '', access, state }, options)
    })
  }

  /**
   * Replaces this node's empty cluster with one that is restored from a vault snapshot. The file
   * data is fetched in the background. The new cluster treats the vault as read-only, because this
   * may be a rehearsal while the original cluster is still writing to it.
   *
   * @throws any error from `UnlockedVault.open` or `Cluster.rebuild`
   */
  async rebuild(
    words: string,
    changes: VaultChanges,
    choice: SnapshotChoice,
    { onWait, ...options }: WaitOptions = {},
  ): Promise<RebuildOutcome & { vault: string; warnings: string[]; excludedPaths: string[] }> {
    const { metadata, cluster } = this.#components
    const { settings, login } = await this.#changed(DEFAULTS, changes)
    const rebuild = async (vault: UnlockedVault, indexId: string) => {
      // Unless the user chose a snapshot, it must be certain that there is no newer one.
      if (!choice.snapshotId) {
        if (vault.formatError && vault.unreadable.length > 0) throw vault.formatError
        vault.checkAllSeen(
          'try again later. If the store keeps refusing, choose a snapshot: --snapshot ID',
        )
      }
      const snapshot = vault.choose(choice)
      const pages = await vault.pagesOf(snapshot, options)
      const notes = await vault.repository.chainOf(snapshot, options)
      const {
        name,
        sequence,
        paths,
        excludedPaths = [],
        missing,
        block,
        isOverflow = false,
      } = snapshot
      const newest = {
        name,
        sequence,
        paths,
        excludedPaths,
        missing: missing.length,
        height: block.height,
        timeMs: block.timeMs,
        isOverflow,
      }
      const state = {
        ...(await this.#stateOf(vault)),
        newest,
        ...(missing.length === 0 && { complete: newest }),
      }
      const outcome = await cluster.rebuild(
        { notes, pages, states: new Set([notes.length]) },
        options,
      )
      // From here on, cancellation is ignored, so that the new cluster is not left without its
      // vault.
      const refused = await applyRetentionSettings(metadata, snapshot.rules)
      const access = {
        login,
        settings: {
          ...settings,
          ...settingsIn(snapshot),
          recipient: vault.recipient,
          isReadOnly: true,
        },
      }
      await vault.close().catch(() => {})
      await this.#put({ name: snapshot.vault, formerId: '', indexId, access, state }, {})
      const warnings = [...vault.warnings(), ...refused]
      return { ...outcome, vault: snapshot.vault, warnings, excludedPaths }
    }
    const unlocking = { ...options, onWait, needsTables: true }
    return this.#unlocked({ settings, login }, words, unlocking, rebuild)
  }

  async #put(
    { name, formerId, indexId = formerId, access, state }: NewVault,
    options: AbortOptions,
  ): Promise<void> {
    const { metadata, repositories, clock, peerId: writer } = this.#components
    const settings = { ...access.settings, login: await repositories.encryptLogin(access.login) }
    const whole = { ...emptyVaultState(), addedAtMs: clock.now(), ...state }
    const id = randomBytes(8).toString('hex')
    if (indexId !== '') await repositories.moveIndex(indexId, id)
    await metadata.execute(
      { type: 'putVault', id, name, formerId, settings, state: whole, writer },
      options,
    )
  }

  /**
   * Stores the keys of an unlocked vault on this node, and returns the fields of the vault's state
   * that describe its keys and size.
   */
  async #stateOf({ keys, foreignKeys, snapshots, repository }: UnlockedVault) {
    for (const { key } of keys) await this.#components.memberKeys.add(key)
    return {
      keys: keys.map(({ key, wrapped }) => ({
        id: key.id,
        wrapped: wireBytes(wrapped),
        membership: '',
      })),
      foreignKeys,
      snapshots: snapshots.length,
      packs: repository.index.counters.packs,
      storedBytes: repository.storedBytes,
    }
  }

  async #unlocked<T>(
    { settings, login }: Access,
    words: string,
    { onWait, needsTables, ...options }: WaitOptions & { needsTables?: boolean },
    use: (vault: UnlockedVault, indexId: string) => Promise<T>,
  ): Promise<T> {
    // If the node crashes, this temporary index is later cleaned up like the index of a removed
    // vault.
    const indexId = `unlocked-${randomBytes(4).toString('hex')}`
    const indexPath = this.#components.repositories.indexPath(indexId)
    try {
      if (needsTables) await this.#components.vaultTables.copy(settings.location, indexPath)
      const vault = await UnlockedVault.open(
        { address: settings, login, words, indexPath, onWait },
        options,
      )
      return await use(vault, indexId).finally(() => vault.close())
    } finally {
      await rm(indexPath, { recursive: true, force: true })
    }
  }

  /**
   * Applies changes to a vault's settings, and validates the result.
   *
   * @param view if given, the included and excluded folders are checked against the cluster's
   *   namespace
   */
  async #changed(
    before: VaultSettings,
    { login, addedExclusions = [], keepsPaths, ...changes }: VaultChanges,
    view?: View,
  ): Promise<Access> {
    const given = Object.entries(changes).filter(([, value]) => value !== undefined)
    const kept = keepsPaths ? before.paths.filter((path) => path !== '/') : []
    const folders = changes.paths && view && { paths: foldersOf(view, changes.paths, kept) }
    const settings: VaultSettings = { ...before, ...Object.fromEntries(given), ...folders }
    if (view !== undefined) {
      const wanted = [...(settings.excludedPaths ?? []), ...addedExclusions]
      const scope = { ...settings, excludedPaths: wanted }
      const excludedPaths = exclusionsOf(view, scope, before.excludedPaths ?? [])
      Object.assign(settings, { excludedPaths })
    }
    checkSettings(settings)
    if (isInS3(settings))
      return { settings, login: login ?? (await this.#components.repositories.loginOf(before)) }
    await checkIsApart(normalize(settings.location), this.#components.dataDir)
    return {
      settings: { ...settings, endpoint: '', region: '', ca: '', login: DEFAULTS.login },
      login: undefined,
    }
  }
}

/**
 * Returns the name of a policy that stores cold files in the vault, or undefined if there is none.
 */
async function coldPolicyOf(view: View, name: string): Promise<string | undefined> {
  return [...(await storedPolicies(view))].find(([, { cold }]) => cold?.vault === name)?.[0]
}

/** Checks whether the vault has cold files, or a policy would move files to it. */
async function takesColdFiles(view: View, name: string): Promise<boolean> {
  return hasColdContents(view, name) || (await coldPolicyOf(view, name)) !== undefined
}

function settingsIn(snapshot: VaultSnapshot | undefined): Partial<VaultSettings> {
  const {
    paths,
    excludedPaths = [],
    lockMs,
    limitBytesPerSecond,
    isOverflow = false,
  } = snapshot ?? DEFAULTS
  return { paths, excludedPaths, lockMs, limitBytesPerSecond, isOverflow }
}

async function withStore<T>(
  { settings, login }: Access,
  use: (store: ObjectStore) => Promise<T>,
): Promise<T> {
  const store = await openStore(settings, login)
  return use(store).finally(() => store.close())
}

function checkSettings({ limitBytesPerSecond, lockMs, login: _, ...texts }: VaultSettings): void {
  const problem =
    (limitBytesPerSecond > 0 &&
      limitBytesPerSecond < LIMIT_BYTES_MIN &&
      'the bandwidth limit must be at least 1 KiB per second') ||
    (lockMs > LOCK_MS_MAX && 'a lock can last at most 366 days; it is renewed automatically') ||
    (JSON.stringify(texts).length > SETTINGS_CHARS_MAX &&
      'the paths and certificates of a vault must not exceed 16 KiB in total')
  if (problem) throw new DpsError('INVALID_ARGUMENT', problem)
}

/**
 * Validates the folders to back up. Returns them sorted, omitting any that are inside another one.
 *
 * @param kept earlier folders, which don't have to exist anymore
 * @throws NOT_FOUND if a path doesn't exist, or INVALID_ARGUMENT if it is not a folder
 */
function foldersOf(view: View, given: readonly string[], kept: readonly string[]): string[] {
  const added = given.map(plainPath)
  const paths = [...new Set([...kept, ...added])].sort()
  for (const path of added) {
    if (statEntry(view, placeOf(path)).kind !== 'directory')
      throw new DpsError('INVALID_ARGUMENT', `${path} is not a folder`)
  }
  return paths.includes('/')
    ? ['/']
    : paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)))
}

/**
 * Validates the excluded folders. Returns them normalized and sorted, omitting any that are inside
 * another one.
 *
 * @param former the previous exclusions, whose folders don't have to exist anymore
 * @throws NOT_FOUND or INVALID_ARGUMENT if a new exclusion is not a folder inside the included
 *   folders, or if an exclusion contains an included folder
 */
function exclusionsOf(
  view: View,
  { paths, excludedPaths = [] }: VaultSettings,
  former: readonly string[],
): string[] {
  const all = [...new Set(excludedPaths.map(plainPath))].sort()
  for (const excluded of all) {
    const chosen = paths.find((path) => isWithin(path, excluded))
    if (chosen !== undefined) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `can't both back up ${chosen} and exclude ${excluded}`,
        {
          hint: 'choose other folders with --path or --except',
        },
      )
    }
    if (former.includes(excluded)) continue
    if (statEntry(view, placeOf(excluded)).kind !== 'directory')
      throw new DpsError('INVALID_ARGUMENT', `${excluded} is not a folder or a bucket`)
    if (!canExclude({ paths }, excluded)) {
      const message = `${excluded} doesn't need to be excluded, because the vault backs up only ${paths.join(', ')}`
      throw new DpsError('INVALID_ARGUMENT', message)
    }
  }
  return all.filter((path) => !all.some((other) => other !== path && isWithin(path, other)))
}

async function checkIsApart(folder: string, dataDir: string): Promise<void> {
  const real = (path: string) => realpath(path).catch(() => path)
  const place = await real(join(await real(dirname(folder)), basename(folder)))
  if (!`${place}${sep}`.startsWith(`${await real(dataDir)}${sep}`)) return
  throw new DpsError(
    'INVALID_ARGUMENT',
    `${folder} is inside the data directory, and would be lost with it`,
    {
      hint: 'choose a folder on another disk',
    },
  )
}

/**
 * Rejects a location inside the cluster's own bucket or mount, because a vault there would back
 * itself up endlessly.
 */
function checkIsOutside(view: View, location: string, { name }: NewObject): void {
  const names = `${location}/${name}`.split(/[/\\]+/)
  const paths = [
    `s3://${names.slice(1).join('/')}`,
    ...names.map((_, at) => `/${names.slice(at).join('/')}`),
  ]
  const exists = (path: string) => {
    try {
      return statEntry(view, placeOf(path)).kind === 'file'
    } catch {
      return false
    }
  }
  if (!paths.some(exists)) return
  throw new DpsError('INVALID_ARGUMENT', `${location} is stored in this cluster itself`, {
    hint: 'choose a location outside this cluster',
  })
}

/**
 * Tests a store by writing an object and reading it back the way a restore would. The object has a
 * name that vaults ignore, because a lock may prevent its deletion.
 */
async function tryStore(
  store: ObjectStore,
  { location, isLocked }: { location: string; isLocked: boolean },
  options: AbortOptions,
): Promise<void> {
  const key = new HistoryKey(randomBytes(HISTORY_KEY_BYTES))
  const object = await sealBlob('snapshots', key, randomBytes(PART_BYTES))
  const stored = await store.put({ ...object, name: 'keys/trial' }, options)
  try {
    const listed = (await store.list('keys/', options)).filter(({ name }) => name === stored.name)
    const reader = new PackReader({ store, keyOf: async () => key, versionsOf: () => listed })
    const bytes = await reader
      .onlyBlob(object.name, options)
      .catch(unlessCorrupt)
      .finally(() => reader.close())
    if (bytes === undefined) throw notKept(location, 'a test object')
    if (isLocked) await lockKey(store, stored.name, store.now() + MINUTE_MS, options)
  } finally {
    await discardSetupObject(store, stored).catch(() => {})
  }
}

/**
 * Locks a key object until `untilMs`. This also verifies that the access key can list object
 * versions, which a restore needs to read objects that an attacker has overwritten or deleted.
 */
async function lockKey(
  store: ObjectStore,
  name: string,
  untilMs: number,
  options: AbortOptions,
): Promise<void> {
  const version = (await store.list('keys/', options)).find((each) => each.name === name)
  if (version?.versionId !== undefined) return store.lock(version, untilMs, options)
  throw new DpsError(
    'FAILED_PRECONDITION',
    "objects can't be locked: the store doesn't list object versions",
    {
      hint: 'use a bucket that was created with Object Lock, and an access key that is allowed to list versions',
    },
  )
}

async function checkAccess(
  { name, state }: VaultRecord,
  access: Access,
  options: AbortOptions,
): Promise<void> {
  const { location, lockMs, isReadOnly } = access.settings
  await withStore(access, async (store) => {
    const own = state.keys.map((key) => keyObject(key).name)
    const key = (await store.list('keys/', options)).find((each) => own.includes(each.name))
    if (key === undefined) {
      throw new DpsError('NOT_FOUND', `the vault '${name}' is not at ${location}`, {
        hint: 'copy all folders of the vault there first',
      })
    }
    if (lockMs > 0 && !isReadOnly) await lockKey(store, key.name, store.now() + lockMs, options)
  })
}

/**
 * Checks that an unlocked vault belongs to this cluster, because an unrelated cluster would prune
 * the vault's snapshots.
 */
async function checkBelongs(
  view: View,
  name: string,
  vault: UnlockedVault,
  options: AbortOptions,
): Promise<void> {
  const known = listVaults(view)
  const former = known.find((each) => each.name === name)
  const same = known.find(({ settings }) => settings.recipient === vault.recipient)
  if (former !== same) {
    const what = same
      ? `the cluster already uses this vault under the name '${same.name}'`
      : `these recovery words don't belong to the vault '${name}'`
    throw new DpsError('FAILED_PRECONDITION', what)
  }
  const [oldest] = vault.snapshots
  if (former !== undefined || oldest === undefined) return
  await vault.repository.refresh(options)
  const [first] = await vault.repository.chainOf(oldest, options)
  if (blockHash(parseNote(first!).text) === blockAt(view, 1)?.hash) return
  throw new DpsError('FAILED_PRECONDITION', 'the vault contains the files of another cluster', {
    hint: 'restore that cluster on a new node: dps-node recover LOCATION',
  })
}

/**
 * Creates the error for moving a vault with cold files to an incomplete copy of itself.
 *
 * @param unknown a snapshot whose changes `--force` would also discard
 */
function partialCopy(name: string, { settings }: Access, unknown?: VaultSnapshot): DpsError {
  const also = unknown ? `. It also has ${unknownText(unknown)}` : ''
  const losses = `${unknown ? 'those changes and ' : ''}any cold files that are missing from it`
  const message = `${settings.location} is an incomplete or older copy of the vault, and the vault has cold files${also}`
  return new DpsError('FAILED_PRECONDITION', message, {
    hint: `finish copying the vault first. If there is no better copy, use this one and give up ${losses}: dps-node vault take-over ${name} LOCATION --force`,
  })
}

function unknownText({ block }: VaultSnapshot): string {
  return `a snapshot from ${new Date(block.timeMs).toISOString()} with changes that this cluster doesn't have`
}
