/** Records of contents and extents. docs/formats.md describes the layouts. */
import { CID_BYTES, DIGEST_BYTES } from '../../content/index.js'
import {
  checkLayout,
  type PackedReader,
  type PackedWriter,
  readRecord,
  textBytesMax,
  unreadable,
} from '../machine/packed.js'
import type { RecordCodec } from '../machine/state-value.js'
import { OPEN_EXTENTS_MAX } from './limits.js'
import type {
  ContentRecord,
  ExtentCoding,
  ExtentNumber,
  ExtentRecord,
  FileId,
  Holder,
  Policy,
  PolicyReferences,
  UnnumberedContent,
} from './types.js'

/**
 * The layouts of contents: of version 1 of `put`, of version 2, and of contents with numbered extents, without
 * and with a hash, and of patched files.
 */
const UNMARKED = 1
const COUNTED = 2
const NUMBERED = 3
const HASHED = 4
const PATCHED = 5
/** The layout of all other records. */
const LAYOUT = 1
/** The layout of an extent that is erasure coded. */
const CODED = 2
/** In place of the number of a slice, for holders of whole files. */
const WHOLE = 255
const LENGTH_BYTES_MAX = 4

export const CONTENTS: RecordCodec<ContentRecord> = {
  encode: (record, into) => {
    if ('firstExtent' in record) {
      into.u8(record.sha256 === undefined ? NUMBERED : HASHED)
      into.u64(record.sizeBytes)
      into.u64(record.firstExtent)
      into.text(record.unmarkedPolicy)
      writePolicies(into, record.policies)
      if (record.sha256 !== undefined) into.bytes(record.sha256)
    } else if ('isPatched' in record) {
      into.u8(PATCHED)
      into.u64(record.sizeBytes)
      writePolicies(into, record.policies)
    } else {
      writeUnnumbered(into, record)
    }
  },
  decode: (bytes) => readRecord('content', bytes, readContent),
  bytesMax: (record) => {
    const fixed = 17 + textBytesMax(record.unmarkedPolicy) + policiesBytesMax(record.policies)
    if ('firstExtent' in record) return fixed + (record.sha256?.length ?? 0)
    if ('isPatched' in record) return fixed
    return fixed + 8 + 2 * LENGTH_BYTES_MAX + sum(record.holders.map(textBytesMax))
  },
}

function writeUnnumbered(into: PackedWriter, record: UnnumberedContent): void {
  const { sizeBytes, policies, unmarkedPolicy, isUnmarked, extents, holders } = record
  into.u8(isUnmarked ? UNMARKED : COUNTED)
  into.u64(sizeBytes)
  if (isUnmarked) {
    into.u64(policies[0]!.references)
    into.text(unmarkedPolicy)
  } else {
    into.text(unmarkedPolicy)
    writePolicies(into, policies)
  }
  // The layout has room for several runs of extents with different holders, but there was always one.
  into.length(1)
  into.u64(extents)
  into.texts(holders)
}

function readContent(from: PackedReader): ContentRecord {
  const layout = from.u8()
  const sizeBytes = from.u64()
  if (layout === NUMBERED || layout === HASHED) {
    const firstExtent = from.u64()
    const unmarkedPolicy = from.text()
    const content = { sizeBytes, firstExtent, unmarkedPolicy, policies: readPolicies(from) }
    return layout === HASHED ? { ...content, sha256: from.bytes(DIGEST_BYTES) } : content
  }
  if (layout === PATCHED) {
    return { sizeBytes, policies: readPolicies(from), unmarkedPolicy: '', isPatched: true }
  }
  if (layout === UNMARKED) {
    const references = from.u64()
    const policy = from.text()
    const policies = [{ policy, references }]
    return { sizeBytes, policies, unmarkedPolicy: policy, isUnmarked: true, ...readHolders(from) }
  }
  if (layout !== COUNTED) throw unreadable(`unknown layout ${layout}`)
  const unmarkedPolicy = from.text()
  const policies = readPolicies(from)
  return { sizeBytes, policies, unmarkedPolicy, isUnmarked: false, ...readHolders(from) }
}

function readHolders(from: PackedReader): Pick<UnnumberedContent, 'extents' | 'holders'> {
  const runs = from.length()
  if (runs !== 1) throw unreadable(`${runs} runs of extents`)
  return { extents: from.u64(), holders: from.texts() }
}

const STATES = ['pending', 'confirmed', 'leaving'] as const

export const EXTENTS: RecordCodec<ExtentRecord> = {
  encode: ({ version, contents, sizeBytes, policies, holders, coding }, into) => {
    into.u8(coding === undefined ? LAYOUT : CODED)
    into.u64(version)
    into.length(contents)
    into.u64(sizeBytes)
    writePolicies(into, policies)
    if (coding !== undefined) {
      into.u8(coding.needed)
      into.length(coding.slices.length)
      for (const fileId of coding.slices) into.bytes(fileId)
    }
    into.length(holders.length)
    for (const { peerId, state, missing, slice = WHOLE } of holders) {
      into.u8(STATES.indexOf(state))
      if (coding !== undefined) into.u8(slice)
      into.text(peerId)
      into.length(missing.length)
      for (const fileId of missing) into.bytes(fileId)
    }
  },
  decode: (bytes) => readRecord('extent', bytes, readExtent),
  bytesMax: ({ policies, holders, coding }) => {
    const codingBytes = 1 + LENGTH_BYTES_MAX + (coding?.slices.length ?? 0) * CID_BYTES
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
    const slice = coding === undefined ? WHOLE : from.u8()
    const peerId = from.text()
    const missing: FileId[] = []
    for (let more = from.length(); more > 0; more--) missing.push(from.bytes(CID_BYTES))
    holders.push({ peerId, state, missing, ...(slice !== WHOLE && { slice }) })
  }
  return { version, contents, sizeBytes, policies, holders, ...(coding && { coding }) }
}

function readCoding(from: PackedReader): ExtentCoding {
  const needed = from.u8()
  const slices: FileId[] = []
  for (let left = from.length(); left > 0; left--) slices.push(from.bytes(CID_BYTES))
  return { needed, slices }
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
  bytesMax: () => 6,
}

/** 0 stands for fields that are not set. */
export function writePolicy(
  into: PackedWriter,
  { needed, shards, minCopies = 0, zones = 0, announce }: Policy,
): void {
  for (const field of [needed, shards, minCopies, zones, announce ? ANNOUNCED : 0]) into.u8(field)
}

export function readPolicy(from: PackedReader): Policy {
  const [needed, shards, minCopies, zones] = [from.u8(), from.u8(), from.u8(), from.u8()]
  const bits = from.u8()
  if (bits > ANNOUNCED) throw unreadable(`unknown flags ${bits}`)
  return {
    ...{ needed, shards, announce: bits === ANNOUNCED },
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
