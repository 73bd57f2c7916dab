/**
 * Gives a single command read and write access to content and extent records. This module is pure.
 */

import { assert } from '../../../base/index.js'
import type {
  ContentRecord,
  ExtentCoding,
  ExtentRecord,
  Holder,
  Policy,
  Segment,
} from '../../../wire/state/types.js'
import type {
  ApplyContext,
  KeyText,
  RecordTransaction,
  StateTransaction,
} from '../../state-machine/index.js'
import { stateError } from '../../state-machine/index.js'
import { noteChange } from '../changes.js'
import { CONTENTS, EXTENTS, POLICIES, POLICY_USES, SEGMENTS } from '../codec.js'
import { COLD_TOTALS, coldTotalsKey, countCold, needsLastUseTime } from '../cold.js'
import {
  areSamePolicies,
  isPinPolicy,
  joinedPages,
  mustConfirm,
  plainPolicy,
  verifyingHolder,
  withLeavingCancelled,
} from '../extents.js'
import {
  contentKey,
  extentContentKey,
  extentKey,
  placementKey,
  policyKey,
  policyUsesKey,
  segmentsKey,
  unconfirmedKey,
  untidyFileKey,
} from '../keys.js'
import { PAGE_SEGMENTS } from '../limits.js'
import {
  builtInPolicy,
  copiesWanted,
  isPublicPolicy,
  policiesOf,
  SLICE_POLICY,
} from '../policies.js'
import { tierKey } from '../tiers.js'
import type { ExtentNumber, FileId } from '../types.js'

/**
 * Buffers one command's changes to the ledger, and keeps the derived records consistent with them:
 * placements, unconfirmed extents, cold totals, the tier index and the change log.
 */
export class LedgerTransaction {
  readonly records: RecordTransaction
  readonly view: StateTransaction
  /**
   * Number of extent changes that this command has made so far. Multi-step commands use it to stop
   * early.
   */
  extentChanges = 0
  /** The log index of the command. */
  readonly #version: number
  readonly #timeMs: number

  constructor(
    records: RecordTransaction,
    { view, index, timeMs = 0 }: Pick<ApplyContext, 'view' | 'index'> & { timeMs?: number },
  ) {
    this.#timeMs = timeMs
    this.records = records
    this.view = view
    this.#version = index
  }

  /**
   * Returns the content record of a file, including this command's changes, or undefined if there
   * is none.
   */
  content(fileId: FileId): ContentRecord | undefined {
    return this.records.slot(contentKey(fileId), CONTENTS).now
  }

  /**
   * Writes a content record, or deletes it if `record` is undefined, and updates the cold totals
   * and the indexes that depend on it.
   */
  setContent(fileId: FileId, record: ContentRecord | undefined): void {
    const slot = this.records.slot(contentKey(fileId), CONTENTS)
    const before = slot.now
    this.#countCold(before, -1)
    this.#countCold(record, 1)
    this.records.set(slot, this.#tiered(fileId, before, record))
    if (before === undefined || record === undefined || record.extent !== undefined) return
    if (!areSamePolicies(before.policies, record.policies)) this.#noteUntidy(fileId)
  }

  #countCold(content: ContentRecord | undefined, by: 1 | -1): void {
    if (content?.vault === undefined) return
    const slot = this.records.slot(coldTotalsKey(content.vault), COLD_TOTALS)
    this.records.set(slot, countCold(slot.now, content, by))
  }

  /**
   * Updates the tier index and returns the content record to store. If a cold rule has just started
   * to apply to the record, its last-use time is set to now.
   */
  #tiered(fileId: FileId, before: ContentRecord | undefined, record: ContentRecord | undefined) {
    const isUnlisted = record && record.vault === undefined && record.usedAtMs === undefined
    const after =
      isUnlisted && needsLastUseTime(this.view, record)
        ? { ...record, usedAtMs: this.#timeMs }
        : record
    const [former, key] = [tierKey(fileId, before), tierKey(fileId, after)]
    if (former !== key && former !== undefined) this.records.flag(former, false)
    if (former !== key && key !== undefined) this.records.flag(key, true)
    return after
  }

  /**
   * Returns the segments of a file, starting with its index, or undefined if the file is not
   * segmented.
   */
  segments(fileId: FileId): readonly Segment[] | undefined {
    return joinedPages((page) => this.records.slot(segmentsKey(fileId, page), SEGMENTS).now)
  }

  /**
   * Replaces a file's segment list, or deletes it if `segments` is omitted. The segments' reference
   * counts are not changed.
   */
  setSegments(fileId: FileId, segments: readonly Segment[] = []): void {
    const count = Math.max(segments.length, this.segments(fileId)?.length ?? 0)
    this.extentChanges += count
    for (let at = 0; at < count; at += PAGE_SEGMENTS) {
      const slot = this.records.slot(segmentsKey(fileId, at / PAGE_SEGMENTS), SEGMENTS)
      this.records.set(
        slot,
        at < segments.length ? segments.slice(at, at + PAGE_SEGMENTS) : undefined,
      )
    }
    this.#noteUntidy(fileId)
  }

  /**
   * Flags a segmented file for rewriting if it uses only part of a segment or may be public.
   * Otherwise clears the flag.
   */
  #noteUntidy(fileId: FileId): void {
    const segments = this.segments(fileId) ?? []
    const mayBePublic = this.content(fileId)?.policies.some(
      ({ policy }) => isPinPolicy(policy) || isPublicPolicy(this.view, policy),
    )
    const isUntidy = segments.some(({ usedPercent }) => mayBePublic || usedPercent < 100)
    this.records.flag(untidyFileKey(fileId), isUntidy)
  }

  /**
   * Returns the stored record of a policy, or undefined if there is none. Unmodified built-in
   * policies have no record.
   */
  policy(name: string): Policy | undefined {
    return this.records.slot(policyKey(name), POLICIES).now
  }

  /** Stores a policy's record, or deletes it if `policy` is undefined. */
  setPolicy(name: string, policy: Policy | undefined): void {
    this.records.set(this.records.slot(policyKey(name), POLICIES), policy)
  }

  /** Returns the number of entries that use a policy, not counting earlier versions. */
  usesOf(policy: string): number {
    return this.records.slot(policyUsesKey(policy), POLICY_USES).now ?? 0
  }

  /**
   * Updates a policy's use count when an entry or a pin is added or removed. Built-in policies are
   * not counted, because they can't be removed.
   */
  countUse(reference: string, by: 1 | -1): void {
    const policy = isPinPolicy(reference) ? plainPolicy(reference) : reference
    if (builtInPolicy(policy) !== undefined || this.policy(policy) === undefined) return
    const uses = Math.max(0, this.usesOf(policy) + by)
    const slot = this.records.slot(policyUsesKey(policy), POLICY_USES)
    this.records.set(slot, uses === 0 ? undefined : uses)
  }

  /** Returns an extent's record, or undefined if the extent no longer exists. */
  findExtent(extent: ExtentNumber): ExtentRecord | undefined {
    return this.records.slot(extentKey(extent), EXTENTS).now
  }

  /** Returns the record of an extent that must exist. */
  extent(extent: ExtentNumber): ExtentRecord {
    const record = this.findExtent(extent)
    assert(record !== undefined, `extent ${extent} has no record`)
    return record
  }

  /** Creates the record for a newly allocated extent number, and notifies the extent's holders. */
  addExtent(extent: ExtentNumber, record: Omit<ExtentRecord, 'version'>): void {
    this.extentChanges++
    const slot = this.records.newSlot(extentKey(extent), EXTENTS)
    this.records.set(slot, { ...record, version: this.#version })
    for (const { peerId } of record.holders) this.#assign(extent, peerId, true)
    this.#noteUnconfirmed(extent, [], record.holders)
    this.#note(slot.key)
  }

  /** Updates an extent's record, and notifies the holders that were added, changed or removed. */
  setExtent(extent: ExtentNumber, record: Omit<ExtentRecord, 'version'>): void {
    const holders = this.#outgrowsPlan(extent, record)
      ? withLeavingCancelled(record.holders)
      : record.holders
    this.#setExtent(extent, { ...record, holders, version: this.#version })
  }

  /**
   * Checks whether the extent now needs more full copies than it did when its leaving holders were
   * marked as leaving.
   */
  #outgrowsPlan(extent: ExtentNumber, after: Omit<ExtentRecord, 'version'>): boolean {
    const isLeft = after.holders.some(({ state }) => state === 'leaving')
    if (!isLeft || after.coding !== undefined) return false
    const wanted = ({ policies }: Pick<ExtentRecord, 'policies'>) =>
      copiesWanted(
        policies.map(({ policy }) => policy),
        policiesOf(this.view),
      )
    return wanted(after) > wanted(this.extent(extent))
  }

  /**
   * Updates an extent's holders after a confirmation. Unlike `setExtent`, it keeps the extent's
   * version, so that other holders can still confirm the version that they checked.
   */
  setConfirmed(extent: ExtentNumber, holders: readonly Holder[]): void {
    this.#setExtent(extent, { ...this.extent(extent), holders })
  }

  #setExtent(extent: ExtentNumber, record: ExtentRecord): void {
    this.extentChanges++
    const slot = this.records.slot(extentKey(extent), EXTENTS)
    const before = slot.now?.holders ?? []
    if (before !== record.holders) this.#notify(extent, before, record.holders)
    this.records.set(slot, record)
    this.#note(slot.key)
  }

  #notify(extent: ExtentNumber, before: readonly Holder[], after: readonly Holder[]): void {
    const gone = before.filter((each) => !after.includes(each))
    const added = after.filter((each) => !before.includes(each))
    for (const { peerId } of [...gone, ...added]) {
      // A node can appear in the list twice.
      const isHolder = after.some((each) => each.peerId === peerId)
      this.#assign(extent, peerId, isHolder)
    }
    // Notify the verifying holder, which must confirm again even if its own entry is unchanged.
    const verifying = verifyingHolder(after)
    if (verifying !== undefined) this.#assign(extent, verifying.peerId, true)
    this.#noteUnconfirmed(extent, before, after)
  }

  #noteUnconfirmed(
    extent: ExtentNumber,
    before: readonly Holder[],
    after: readonly Holder[],
  ): void {
    for (const { peerId } of [...before, ...after]) {
      const isOpen = mustConfirm(after, peerId)
      if (isOpen !== mustConfirm(before, peerId))
        this.records.flag(unconfirmedKey(peerId, extent), isOpen)
    }
  }

  /** Deletes an extent together with its placements and slices, and notifies its holders. */
  removeExtent(extent: ExtentNumber): void {
    this.extentChanges++
    const slot = this.records.slot(extentKey(extent), EXTENTS)
    for (const { peerId } of slot.now?.holders ?? []) this.#assign(extent, peerId, false)
    this.#noteUnconfirmed(extent, slot.now?.holders ?? [], [])
    this.removeSlices(extent, slot.now?.coding)
    this.records.set(slot, undefined)
    this.#note(slot.key)
  }

  /** Creates the content record of an erasure-coded slice and adds it to the extent. */
  addSlice(extent: ExtentNumber, fileId: FileId, sizeBytes: number): void {
    const policies = [{ policy: SLICE_POLICY, references: 1 }]
    this.setContent(fileId, { sizeBytes, policies, extent })
    this.setExtentContent(extent, fileId, true)
  }

  /** Deletes the content records of an extent's slices. Does nothing if `coding` is undefined. */
  removeSlices(extent: ExtentNumber, coding: ExtentCoding | undefined): void {
    for (const fileId of coding?.slices ?? []) {
      this.setContent(fileId, undefined)
      this.setExtentContent(extent, fileId, false)
    }
  }

  #assign(extent: ExtentNumber, peerId: string, isHolder: boolean): void {
    this.#flag(placementKey(peerId, extent), isHolder)
  }

  /**
   * Adds a file to an extent or removes it. The key is written even if its value doesn't change,
   * which prompts the extent's holders to check the file again.
   */
  setExtentContent(extent: ExtentNumber, fileId: FileId, isIn: boolean): void {
    this.#flag(extentContentKey(extent, fileId), isIn)
  }

  #flag(key: KeyText, isSet: boolean): void {
    this.records.flag(key, isSet)
    this.#note(key)
  }

  #note(key: KeyText): void {
    noteChange(this.records, { key, index: this.#version, timeMs: this.#timeMs })
  }
}

/**
 * Checks that a content record has the expected size.
 *
 * @throws INVALID_ARGUMENT if the size differs
 */
export function checkSize({ sizeBytes }: ContentRecord, expected: number): void {
  if (sizeBytes === expected) return
  throw stateError('wrongSize', sizeBytes, expected)
}
