/** Records of contents and extents. docs/formats.md describes the layouts. */
import { CID_BYTES, DIGEST_BYTES } from '../../content/index.js'
import {
  checkLayout,
  type PackedReader,
  type PackedWriter,
  type RecordCodec,
  readRecord,
  textBytesMax,
  unreadable,
} from '../machine/index.js'
import { HOLDERS_MAX, OPEN_EXTENTS_MAX, SEGMENTS_MAX } from './limits.js'
import {
  COLD_FAULTS,
  type ContentRecord,
  type ExtentCoding,
  type ExtentNumber,
  type ExtentRecord,
  type FileId,
  type Holder,
  type PlacedHolder,
  type Policy,
  type PolicyReferences,
  type Segment,
  type WrittenContent,
  type WrittenExtent,
} from './types.js'

const LAYOUT = 1
/** The layout of a content with a hash, and of an extent that is erasure coded. */
const HASHED = 2
const CODED = 2
/** Added to the layout of a content with `usedAtMs`, and of one with `vault`. */
const USED = 4
const IN_VAULT = 8
const FAULTS = [undefined, ...COLD_FAULTS]
/** In place of the number of an extent, for a segmented file. Numbers begin at 1. */
const SEGMENTED = 0
const LENGTH_BYTES_MAX = 4

export const CONTENTS: RecordCodec<ContentRecord> = {
  encode: ({ sizeBytes, extent = SEGMENTED, policies, sha256, usedAtMs, vault, fault }, into) => {
    const flags = (usedAtMs === undefined ? 0 : USED) + (vault === undefined ? 0 : IN_VAULT)
    into.u8((sha256 === undefined ? LAYOUT : HASHED) + flags)
    into.u64(sizeBytes)
    into.u64(extent)
    writePolicies(into, policies)
    if (sha256 !== undefined) into.bytes(sha256)
    if (usedAtMs !== undefined) into.u64(usedAtMs)
    if (vault === undefined) return
    into.text(vault)
    into.u8(FAULTS.indexOf(fault))
  },
  decode: (bytes) =>
    readRecord('content', bytes, (from) => {
      const first = from.u8()
      const layout = first & ~(USED | IN_VAULT)
      if (layout !== LAYOUT && layout !== HASHED) throw unreadable(`unknown layout ${first}`)
      const [sizeBytes, number] = [from.u64(), from.u64()]
      const extent = number === SEGMENTED ? undefined : number
      const content: ContentRecord = { sizeBytes, extent, policies: readPolicies(from) }
      if (layout === HASHED) content.sha256 = from.bytes(DIGEST_BYTES)
      if (first & USED) content.usedAtMs = from.u64()
      if (first & IN_VAULT) content.vault = from.text()
      const fault = first & IN_VAULT ? FAULTS[from.u8()] : undefined
      if (fault !== undefined) content.fault = fault
      return content
    }),
  bytesMax: ({ policies, vault = '' }) =>
    26 + DIGEST_BYTES + policiesBytesMax(policies) + textBytesMax(vault),
}

export const SEGMENT_BYTES = CID_BYTES + 9

export const SEGMENTS: RecordCodec<readonly Segment[]> = {
  encode: (segments, into) => {
    into.u8(LAYOUT)
    writeSegments(into, segments)
  },
  decode: (bytes) =>
    readRecord('segments', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return readSegments(from)
    }),
  bytesMax: (segments) => 1 + LENGTH_BYTES_MAX + segments.length * SEGMENT_BYTES,
}

function writeSegments(into: PackedWriter, segments: readonly Segment[]): void {
  into.length(segments.length)
  for (const { fileId, sizeBytes, usedPercent } of segments) {
    into.bytes(fileId)
    into.u64(sizeBytes)
    into.u8(usedPercent)
  }
}

function readSegments(from: PackedReader): Segment[] {
  return Array.from({ length: from.length(SEGMENTS_MAX) }, () => {
    return { fileId: from.bytes(CID_BYTES), sizeBytes: from.u64(), usedPercent: from.u8() }
  })
}

const STATES = ['pending', 'confirmed', 'leaving'] as const

export function writeHolders(into: PackedWriter, holders: readonly PlacedHolder[]): void {
  into.length(holders.length)
  for (const { peerId, state } of holders) {
    into.u8(STATES.indexOf(state))
    into.text(peerId)
  }
}

export function readHolders(from: PackedReader): PlacedHolder[] {
  return Array.from({ length: from.length(HOLDERS_MAX) }, () => {
    const state = STATES[from.u8()]
    if (state === undefined || state === 'leaving') throw unreadable('unknown state of a holder')
    return { state, peerId: from.text() }
  })
}

const WRITTEN = { copies: 0, slices: 1, segments: 2 } as const

/** A part of several commands. */
export function writeWritten(into: PackedWriter, written: WrittenContent): void {
  if ('segments' in written) {
    into.u8(WRITTEN.segments)
    writeSegments(into, written.segments)
    return
  }
  const { holders, coding } = written
  into.u8(coding === undefined ? WRITTEN.copies : WRITTEN.slices)
  writeHolders(into, holders)
  if (coding === undefined) return
  into.u8(coding.needed)
  into.length(coding.slices.length)
  for (const { fileId, sizeBytes } of coding.slices) {
    into.bytes(fileId)
    into.u64(sizeBytes)
  }
}

export function readWritten(from: PackedReader): WrittenContent {
  const kind = from.u8()
  if (kind === WRITTEN.segments) return { segments: readSegments(from) }
  if (kind === WRITTEN.copies) return { holders: readHolders(from) }
  if (kind !== WRITTEN.slices) throw unreadable(`unknown kind ${kind} of a written content`)
  const [holders, needed] = [readHolders(from), from.u8()]
  const slices = Array.from({ length: from.length(HOLDERS_MAX) }, () => {
    return { fileId: from.bytes(CID_BYTES), sizeBytes: from.u64() }
  })
  return { holders, coding: { needed, slices } }
}

export function readWrittenExtent(from: PackedReader): WrittenExtent {
  const written = readWritten(from)
  if ('segments' in written) throw unreadable('segments in place of an extent')
  return written
}

export const EXTENTS: RecordCodec<ExtentRecord> = {
  encode: ({ version, contents, sizeBytes, policies, holders, coding }, into) => {
    into.u8(coding === undefined ? LAYOUT : CODED)
    into.u64(version)
    into.length(contents)
    into.u64(sizeBytes)
    writePolicies(into, policies)
    if (coding !== undefined) {
      into.u8(coding.needed)
      into.u64(coding.sizeBytes)
      into.u8(coding.isStale ? 1 : 0)
      into.length(coding.slices.length)
      for (const fileId of coding.slices) into.bytes(fileId)
    }
    into.length(holders.length)
    for (const { peerId, state, missing, slice } of holders) {
      into.u8(STATES.indexOf(state))
      if (coding !== undefined) into.u8(slice!)
      into.text(peerId)
      into.length(missing.length)
      for (const fileId of missing) into.bytes(fileId)
    }
  },
  decode: (bytes) => readRecord('extent', bytes, readExtent),
  bytesMax: ({ policies, holders, coding }) => {
    const codingBytes = 10 + LENGTH_BYTES_MAX + (coding?.slices.length ?? 0) * CID_BYTES
    const fixed = 17 + 2 * LENGTH_BYTES_MAX + codingBytes
    return fixed + policiesBytesMax(policies) + sum(holders.map(holderBytesMax))
  },
}

function readExtent(from: PackedReader): ExtentRecord {
  const layout = from.u8()
  if (layout !== LAYOUT && layout !== CODED) throw unreadable(`unknown layout ${layout}`)
  const version = from.u64()
  const contents = from.length()
  const sizeBytes = from.u64()
  const policies = readPolicies(from)
  const coding = layout === CODED ? readCoding(from) : undefined
  const holders: Holder[] = []
  for (let left = from.length(); left > 0; left--) {
    const state = STATES[from.u8()]
    if (state === undefined) throw unreadable('unknown state of a holder')
    const slice = coding && { slice: from.u8() }
    const peerId = from.text()
    const missing: FileId[] = []
    for (let more = from.length(); more > 0; more--) missing.push(from.bytes(CID_BYTES))
    holders.push({ peerId, state, missing, ...slice })
  }
  return { version, contents, sizeBytes, policies, holders, ...(coding && { coding }) }
}

function readCoding(from: PackedReader): ExtentCoding {
  const [needed, sizeBytes, isStale] = [from.u8(), from.u64(), from.u8() === 1]
  const slices: FileId[] = []
  for (let left = from.length(); left > 0; left--) slices.push(from.bytes(CID_BYTES))
  return { needed, slices, sizeBytes, isStale }
}

function holderBytesMax({ peerId, missing }: Holder): number {
  return 2 + textBytesMax(peerId) + LENGTH_BYTES_MAX + missing.length * CID_BYTES
}

/** The number of the next new extent. */
export const NEXT_EXTENT: RecordCodec<number> = {
  encode: (next, into) => {
    into.u8(LAYOUT)
    into.u64(next)
  },
  decode: (bytes) =>
    readRecord('next extent', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return from.u64()
    }),
  bytesMax: () => 9,
}

export const OPEN_EXTENTS: RecordCodec<readonly ExtentNumber[]> = {
  encode: (extents, into) => {
    into.u8(LAYOUT)
    into.length(extents.length)
    for (const extent of extents) into.u64(extent)
  },
  decode: (bytes) =>
    readRecord('open extents', bytes, (from) => {
      checkLayout(from, LAYOUT)
      const extents: ExtentNumber[] = []
      for (let left = from.length(OPEN_EXTENTS_MAX); left > 0; left--) extents.push(from.u64())
      return extents
    }),
  bytesMax: (extents) => 1 + LENGTH_BYTES_MAX + 8 * extents.length,
}

const ANNOUNCED = 1
const COLD = 2

export const POLICIES: RecordCodec<Policy> = {
  encode: (policy, into) => {
    into.u8(LAYOUT)
    writePolicy(into, policy)
  },
  decode: (bytes) =>
    readRecord('policy', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return readPolicy(from)
    }),
  bytesMax: ({ cold }) => 14 + textBytesMax(cold?.vault ?? ''),
}

/** 0 stands for fields that are not set. */
export function writePolicy(
  into: PackedWriter,
  { needed, shards, minCopies = 0, zones = 0, announce, cold }: Policy,
): void {
  const bits = (announce ? ANNOUNCED : 0) + (cold ? COLD : 0)
  for (const field of [needed, shards, minCopies, zones, bits]) into.u8(field)
  if (cold === undefined) return
  into.text(cold.vault)
  into.u64(cold.afterMs)
}

export function readPolicy(from: PackedReader): Policy {
  const [needed, shards, minCopies, zones] = [from.u8(), from.u8(), from.u8(), from.u8()]
  const bits = from.u8()
  if (bits > ANNOUNCED + COLD) throw unreadable(`unknown flags ${bits}`)
  return {
    needed,
    shards,
    announce: (bits & ANNOUNCED) !== 0,
    ...((bits & COLD) !== 0 && { cold: { vault: from.text(), afterMs: from.u64() } }),
    ...(minCopies > 0 && { minCopies }),
    ...(zones > 0 && { zones }),
  }
}

export const POLICY_USES: RecordCodec<number> = {
  encode: (uses, into) => {
    into.u8(LAYOUT)
    into.u64(uses)
  },
  decode: (bytes) =>
    readRecord('uses of a policy', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return from.u64()
    }),
  bytesMax: () => 9,
}

function writePolicies(into: PackedWriter, policies: readonly PolicyReferences[]): void {
  into.length(policies.length)
  for (const { policy, references } of policies) {
    into.text(policy)
    into.u64(references)
  }
}

function readPolicies(from: PackedReader): PolicyReferences[] {
  const policies: PolicyReferences[] = []
  for (let left = from.length(); left > 0; left--) {
    policies.push({ policy: from.text(), references: from.u64() })
  }
  return policies
}

function policiesBytesMax(policies: readonly PolicyReferences[]): number {
  return LENGTH_BYTES_MAX + sum(policies.map(({ policy }) => textBytesMax(policy) + 8))
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
