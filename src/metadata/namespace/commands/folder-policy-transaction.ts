/** Buffers one command's changes to the storage policies of folders. Pure. */

import type { EntryName, NamespaceEntry } from '../../../wire/state/types.js'
import {
  builtInPolicy,
  changeReference,
  isPublicPolicy,
  type LedgerTransaction,
  pastPolicy,
  privateCounterpart,
  privateTwin,
  unknownPolicy,
} from '../../contents/index.js'
import type { RecordTransaction } from '../../state-machine/index.js'
import { stateError } from '../../state-machine/index.js'
import { CHANGED_FOLDER, FOLDER_POLICIES } from '../codec.js'
import {
  DEFAULT_POLICY,
  type FolderPolicy,
  inheritsPolicy,
  NO_POLICIES,
  nearestPolicy,
  ownPolicy,
} from '../folder-policies.js'
import { changedFolderKey, FOLDER_POLICIES_KEY, publicFileKey } from '../keys.js'
import { FOLDER_POLICIES_MAX } from '../limits.js'
import { DETACHED, type NamespaceTree } from '../records.js'
import type { DirectoryId, FileEntry } from '../types.js'
import { isWithin, type Spot } from '../walk.js'

export interface FolderPolicyTransactionInit {
  records: RecordTransaction
  ledger: LedgerTransaction
  tree: NamespaceTree
  /** The log index of the command. */
  version: number
  /** Whether the caller may make paths public. */
  isAdmin: boolean
}

/**
 * A command's view of folder storage policies. It applies policy inheritance, and ensures that only
 * admins make paths public, and that nothing returns from the trash or the history as public.
 */
export class FolderPolicyTransaction {
  readonly #init: FolderPolicyTransactionInit

  constructor(init: FolderPolicyTransactionInit) {
    this.#init = init
  }

  get #all(): ReadonlyMap<DirectoryId, string> {
    return this.#slot.now ?? NO_POLICIES
  }

  get #slot() {
    return this.#init.records.slot(FOLDER_POLICIES_KEY, FOLDER_POLICIES)
  }

  /**
   * Returns the policy in effect for a folder: its own, or that of the nearest ancestor that has
   * one.
   */
  nearest(id: DirectoryId): FolderPolicy {
    return nearestPolicy(this.#all, this.#init.tree, id)
  }

  /** Checks whether a folder has its own policy instead of an inherited one. */
  hasOwn(id: DirectoryId): boolean {
    return this.#all.has(id)
  }

  /**
   * Checks that a built-in or user-defined policy with this name exists.
   * @throws NOT_FOUND if it does not
   */
  check(name: string): void {
    if (builtInPolicy(name) !== undefined || this.#init.ledger.policy(name) !== undefined) return
    throw unknownPolicy(name)
  }

  #isPublic(policy: string): boolean {
    return isPublicPolicy(this.#init.ledger.view, policy)
  }

  /**
   * Checks that the caller may assign a policy. Only admins may make a path public, because the
   * path would stay public after the caller's credential is revoked.
   *
   * @param before the policies that already apply to the path
   * @throws PERMISSION_DENIED if the policy would make the path public and the caller is not an
   *   admin
   */
  checkMayGive(policy: string, before: readonly string[] = []): void {
    if (this.#init.isAdmin || !this.#isPublic(policy)) return
    if (before.some((each) => this.#isPublic(each))) return
    throw stateError('publicNeedsAdmin')
  }

  /**
   * Returns the entry to store after a put, move, copy or restore, removing public policies where
   * necessary. Only an admin may carry a public policy over to a path that isn't public yet. For
   * other callers, the entry and its subfolders revert to their inherited policy.
   */
  admitted(entry: NamespaceEntry, replaced: NamespaceEntry | undefined): NamespaceEntry {
    if (this.#init.isAdmin) return entry
    if (entry.kind === 'directory') this.#withdrawBelow(entry.directoryId)
    const isNew = this.#isPublicFile(entry) && !this.#isPublicFile(replaced)
    return isNew ? this.changed(entry, DEFAULT_POLICY, false) : entry
  }

  /**
   * Returns the entry to store for a restore. Only a file that replaces a public file keeps its own
   * public policy. The files in a folder must have been withdrawn before (see `withdrawRemoved`).
   */
  restored(entry: NamespaceEntry, replaced: NamespaceEntry | undefined): NamespaceEntry {
    if (entry.kind === 'directory') this.#restoreBelow(entry.directoryId)
    if (!this.#isPublicFile(entry) || this.#isPublicFile(replaced)) return entry
    return this.changed(entry, this.#counterpart(entry.policy), false)
  }

  /** Makes a restored folder private, and has its withdrawn files inherit a policy again. */
  #restoreBelow(top: DirectoryId): void {
    const { tree } = this.#init
    const below = [...this.#all.keys()].filter((id) => isWithin(tree, id, top))
    for (const id of new Set([top, ...below])) {
      this.withdrawFolder(id)
      if (tree.directory(id)?.entries) this.#mark(id)
    }
  }

  /** Removes a folder's own policy if it is public, and marks the folder for a policy update. */
  withdrawFolder(id: DirectoryId): void {
    const policy = this.#all.get(id)
    if (policy === undefined || !this.#isPublic(policy)) return
    this.set(id, this.#counterpart(policy))
    this.#mark(id)
  }

  /**
   * Ends public access to a file in a removed folder, and returns the resulting entry. The file then
   * refers to its content as a past version does, because a private reference would also hide the
   * same content at a path that is still public.
   */
  withdrawn(file: FileEntry): FileEntry {
    if (!this.#isPublic(file.policy)) return file
    const own = inheritsPolicy(file) ? DEFAULT_POLICY : this.#counterpart(file.policy)
    return own === DEFAULT_POLICY
      ? this.changed(file, pastPolicy(file.policy), true)
      : this.changed(file, own, false)
  }

  #counterpart(policy: string): string {
    return privateCounterpart(this.#init.ledger.view, policy)
  }

  #withdrawBelow(top: DirectoryId): void {
    const { tree } = this.#init
    if (!this.hasOwn(top) && !tree.directory(top)?.entries) return
    for (const [id, policy] of this.#all) {
      if (!this.#isPublic(policy) || !isWithin(tree, id, top)) continue
      this.set(id, DEFAULT_POLICY)
      // `set` only compared against the policy at the folder's old location.
      this.#mark(id)
    }
  }

  /**
   * Checks whether an entry is a file that is public because of its own policy, not an inherited
   * one.
   */
  #isPublicFile(entry: NamespaceEntry | undefined): entry is FileEntry {
    return entry?.kind === 'file' && this.#isPublic(ownPolicy(entry))
  }

  /**
   * Returns the entry to store in place of the one at `target`. A file that replaces a private file
   * in a public folder takes over its policy, because editors save by moving a new file over the old.
   */
  keptPrivate(entry: NamespaceEntry, target: Spot): NamespaceEntry {
    const isPrivate = (file: FileEntry) => !inheritsPolicy(file) && !this.#isPublic(file.policy)
    const { entry: replaced, directoryId } = target
    if (entry.kind !== 'file' || replaced?.kind !== 'file') return entry
    if (isPrivate(entry) || !isPrivate(replaced)) return entry
    if (!this.#isPublic(this.nearest(directoryId).policy)) return entry
    return this.changed(entry, replaced.policy, false)
  }

  /**
   * Returns the entry to store when it returns to `target`. In a public folder, a file or folder gets
   * a private policy of its own, so that it doesn't inherit the public one.
   */
  keptUnpublished(entry: NamespaceEntry, target: Spot): NamespaceEntry {
    const { policy } = this.nearest(target.directoryId)
    if (!this.#isPublic(policy)) return entry
    const twin = privateTwin(this.#init.ledger.view, policy)
    if (entry.kind === 'directory' && !this.hasOwn(entry.directoryId)) {
      this.set(entry.directoryId, twin)
    }
    return entry.kind === 'file' && inheritsPolicy(entry) ? this.changed(entry, twin, false) : entry
  }

  /** Updates the index of public files. Must be called whenever an entry is set or removed. */
  entryChanged(
    { directoryId, name }: EntryName,
    before: NamespaceEntry | undefined,
    now: NamespaceEntry | undefined,
  ): void {
    const isPublic = (entry: typeof now) => entry?.kind === 'file' && this.#isPublic(entry.policy)
    if (!isPublic(before) && !isPublic(now)) return
    const isListed =
      this.#isPublicFile(now) ||
      (isPublic(now) && !this.#isPublic(this.nearest(directoryId).policy))
    this.#init.records.flag(publicFileKey(directoryId, name), isListed)
  }

  /** Sets a folder's storage policy. With `default`, the folder inherits its parent's policy. */
  set(id: DirectoryId, policy: string): void {
    const before = this.nearest(id).policy
    const own = this.#all.get(id)
    const others = [...this.#all].filter(([each]) => each !== id)
    if (own !== undefined) this.#init.ledger.countUse(own, -1)
    if (policy !== DEFAULT_POLICY) {
      if (others.length >= FOLDER_POLICIES_MAX) {
        throw stateError('tooManyPolicies', FOLDER_POLICIES_MAX)
      }
      others.push([id, policy])
      this.#init.ledger.countUse(policy, 1)
    }
    others.sort(([a], [b]) => a - b)
    this.#init.records.set(this.#slot, others.length === 0 ? undefined : new Map(others))
    if (this.nearest(id).policy !== before) this.#mark(id)
  }

  /**
   * Marks a public folder for a policy update before it moves to the trash, so that its files don't
   * keep a public policy inherited from the old location.
   */
  setAside(id: DirectoryId): void {
    if (this.#isPublic(this.nearest(id).policy)) this.markBelow(id)
  }

  /**
   * Removes the policy and any pending policy update of a folder that is being permanently deleted.
   */
  release(id: DirectoryId): void {
    if (this.#all.has(id)) this.set(id, DEFAULT_POLICY)
    this.unmark(id)
  }

  /**
   * Applies policy inheritance to an entry that is being placed in a folder, and returns the
   * resulting entry. A file without its own policy gets the folder's policy. A non-empty folder is
   * marked for a background update, because its files may need a different policy.
   */
  placed(folder: DirectoryId, entry: NamespaceEntry): NamespaceEntry {
    if (entry.kind === 'file') return this.#inheriting(folder, entry)
    if (entry.kind === 'directory' && this.#all.size > 0) {
      const { parentId = DETACHED, entries = 0 } =
        this.#init.tree.directory(entry.directoryId) ?? {}
      const before = parentId === DETACHED ? undefined : this.nearest(parentId).policy
      if (entries > 0 && before !== this.nearest(folder).policy) this.markBelow(entry.directoryId)
    }
    return entry
  }

  #inheriting(folder: DirectoryId, file: FileEntry): FileEntry {
    if (!inheritsPolicy(file)) return file
    const { policy } = this.nearest(folder)
    return policy === file.policy ? file : this.changed(file, policy, true)
  }

  /**
   * Changes a file's storage policy and updates its content reference.
   * @returns the updated entry
   */
  changed(file: FileEntry, policy: string, isInherited: boolean): FileEntry {
    const { isInherited: _, ...rest } = file
    changeReference(this.#init.ledger, file.fileId, file.policy, policy)
    return { ...rest, policy, ...(isInherited && policy !== DEFAULT_POLICY && { isInherited }) }
  }

  /**
   * Marks a folder so that the leader updates its files' inherited policies in the background. Does
   * nothing if the folder has its own policy.
   */
  markBelow(id: DirectoryId): void {
    if (!this.#all.has(id)) this.#mark(id)
  }

  #mark(id: DirectoryId): void {
    this.#init.records.set(this.#changed(id), this.#init.version)
  }

  /**
   * Clears the flag that marks a folder for a background policy update.
   * @param since if given, the flag is cleared only if it was set by the command with this log
   *   index
   */
  unmark(id: DirectoryId, since?: number): void {
    const slot = this.#changed(id)
    if (slot.now === undefined || (since !== undefined && slot.now !== since)) return
    this.#init.records.set(slot, undefined)
  }

  #changed(id: DirectoryId) {
    return this.#init.records.slot(changedFolderKey(id), CHANGED_FOLDER)
  }
}
