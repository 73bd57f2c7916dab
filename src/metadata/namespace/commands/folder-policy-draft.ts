/** The policies of folders, as one command reads and changes them. Pure. */

import { DpsError } from '../../../base/index.js'
import type { EntryName, NamespaceEntry } from '../../../wire/state/types.js'
import {
  builtInPolicy,
  changeReference,
  isPublicPolicy,
  type LedgerDraft,
  unknownPolicy,
} from '../../contents/index.js'
import type { RecordDraft } from '../../machine/index.js'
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
import { isWithin } from '../walk.js'

export interface FolderPolicyDraftInit {
  records: RecordDraft
  ledger: LedgerDraft
  tree: NamespaceTree
  /** The log index of the command. */
  version: number
  /** Whether the caller may make paths public. */
  isAdmin: boolean
}

export class FolderPolicyDraft {
  readonly #init: FolderPolicyDraftInit

  constructor(init: FolderPolicyDraftInit) {
    this.#init = init
  }

  get #all(): ReadonlyMap<DirectoryId, string> {
    return this.#slot.now ?? NO_POLICIES
  }

  get #slot() {
    return this.#init.records.slot(FOLDER_POLICIES_KEY, FOLDER_POLICIES)
  }

  nearest(id: DirectoryId): FolderPolicy {
    return nearestPolicy(this.#all, this.#init.tree, id)
  }

  hasOwn(id: DirectoryId): boolean {
    return this.#all.has(id)
  }

  /** @throws NOT_FOUND */
  check(name: string): void {
    if (builtInPolicy(name) !== undefined || this.#init.ledger.policy(name) !== undefined) return
    throw unknownPolicy(name)
  }

  #isPublic(policy: string): boolean {
    return isPublicPolicy(this.#init.ledger.view, policy)
  }

  /**
   * A public path would outlive the credential that has asked for it.
   *
   * @param before the policies that the path has already
   * @throws PERMISSION_DENIED if the policy makes the path public, and the caller is no admin
   */
  checkMayGive(policy: string, before: readonly string[] = []): void {
    if (this.#init.isAdmin || !this.#isPublic(policy)) return
    if (before.some((each) => this.#isPublic(each))) return
    throw new DpsError('PERMISSION_DENIED', 'only an admin can make a path public', {
      hint: 'create a link instead: dps-node share PATH',
    })
  }

  /**
   * Called for an entry that is put, moved, copied or restored. Only an admin brings a public policy along to a path
   * that doesn't have one. For other callers, the entry and the folders below it inherit their policy again.
   */
  admitted(entry: NamespaceEntry, replaced: NamespaceEntry | undefined): NamespaceEntry {
    if (this.#init.isAdmin) return entry
    if (entry.kind === 'directory') this.#withdrawBelow(entry.directoryId)
    const isNew = this.#isPublicFile(entry) && !this.#isPublicFile(replaced)
    return isNew ? this.changed(entry, DEFAULT_POLICY, false) : entry
  }

  #withdrawBelow(top: DirectoryId): void {
    const { tree } = this.#init
    if (!this.hasOwn(top) && !tree.directory(top)?.entries) return
    for (const [id, policy] of this.#all) {
      if (!this.#isPublic(policy) || !isWithin(tree, id, top)) continue
      this.set(id, DEFAULT_POLICY)
      // `set` has compared with the policy of the place that the folder leaves.
      this.#mark(id)
    }
  }

  /** Whether a file is public by a policy of its own. */
  #isPublicFile(entry: NamespaceEntry | undefined): entry is FileEntry {
    return entry?.kind === 'file' && this.#isPublic(ownPolicy(entry))
  }

  /** Keeps the index of public files. Called for each entry that is set or removed. */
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

  /** Sets the policy of a folder. With `default`, the folder has the policy of the folder above it. */
  set(id: DirectoryId, policy: string): void {
    const before = this.nearest(id).policy
    const own = this.#all.get(id)
    const others = [...this.#all].filter(([each]) => each !== id)
    if (own !== undefined) this.#init.ledger.countUse(own, -1)
    if (policy !== DEFAULT_POLICY) {
      if (others.length >= FOLDER_POLICIES_MAX) {
        const message = `${FOLDER_POLICIES_MAX} folders have a policy of their own already`
        throw new DpsError('RESOURCE_EXHAUSTED', message)
      }
      others.push([id, policy])
      this.#init.ledger.countUse(policy, 1)
    }
    others.sort(([a], [b]) => a - b)
    this.#init.records.set(this.#slot, others.length === 0 ? undefined : new Map(others))
    if (this.nearest(id).policy !== before) this.#mark(id)
  }

  /** Called before a folder goes to the trash. Its files must not stay public by the policy of the place that it leaves. */
  setAside(id: DirectoryId): void {
    if (this.#isPublic(this.nearest(id).policy)) this.markBelow(id)
  }

  /** Forgets a folder that is removed for good. */
  release(id: DirectoryId): void {
    if (this.#all.has(id)) this.set(id, DEFAULT_POLICY)
    this.unmark(id)
  }

  /**
   * Called for an entry that gets a place in a folder. A file that inherits its policy gets that of the folder. A
   * folder with files is marked, because they may need another policy.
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

  /** Changes the policy of a file. @returns its new entry */
  changed(file: FileEntry, policy: string, isInherited: boolean): FileEntry {
    const { isInherited: _, ...rest } = file
    changeReference(this.#init.ledger, file.fileId, file.policy, policy)
    return { ...rest, policy, ...(isInherited && policy !== DEFAULT_POLICY && { isInherited }) }
  }

  /** The leader looks at the files of marked folders. A folder with a policy of its own is not marked. */
  markBelow(id: DirectoryId): void {
    if (!this.#all.has(id)) this.#mark(id)
  }

  #mark(id: DirectoryId): void {
    this.#init.records.set(this.#changed(id), this.#init.version)
  }

  /** @param since removes only the mark of this command */
  unmark(id: DirectoryId, since?: number): void {
    const slot = this.#changed(id)
    if (slot.now === undefined || (since !== undefined && slot.now !== since)) return
    this.#init.records.set(slot, undefined)
  }

  #changed(id: DirectoryId) {
    return this.#init.records.slot(changedFolderKey(id), CHANGED_FOLDER)
  }
}
