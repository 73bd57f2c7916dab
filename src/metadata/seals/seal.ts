/** The latest seal: the contents of its block, and the signatures of the voters. */

import { randomBytes } from 'node:crypto'
import { majorityOf } from '../../base/index.js'
import { type Block, formatBlock, type NoteSignature, type PageName } from '../../chain/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import {
  type Getter,
  keyOf,
  type PackedReader,
  type PackedWriter,
  PREFIX,
  type RecordCodec,
  readRecord,
  unreadable,
} from '../machine/index.js'

/** A voter's signature of the block with this root. */
export interface RootSignature extends NoteSignature {
  readonly root: PageName
}

export interface Seal {
  /** Decides where the pages of all trees of this cluster end. Set by the first seal. */
  readonly secret: Uint8Array
  /** The block without its root, which each member computes itself. */
  readonly block: Omit<Block, 'root'>
  /** At most one for each voter. */
  readonly signatures: readonly RootSignature[]
}

export const SECRET_BYTES = 8
const HASH_BYTES = 32
const SIGNATURE_BYTES = 64
const LAYOUT = 1
/** Limits the size of the record. */
const BYTES_MAX = 2 ** 16

export const SEAL_KEY = keyOf(PREFIX.meta, 'seal')

/** The command with which the members seal the current state. */
export function newSeal() {
  return { type: 'seal' as const, secret: new Uint8Array(randomBytes(SECRET_BYTES)) }
}

/** Undefined until the first state is sealed. */
export function readSeal(view: Getter): Seal | undefined {
  return view.get(SEAL_KEY)?.record(SEALS)
}

/** The root that more than half of the voters have signed. */
export function agreedRoot({ block, signatures }: Seal): PageName | undefined {
  const needed = majorityOf(block.voters.length)
  return signatures.find(
    ({ root }) => signatures.filter((other) => other.root === root).length >= needed,
  )?.root
}

/** The peer ids of these members, sorted. */
export function peersOf(members: readonly NodeId[]): string[] {
  return members.map(peerOf).sort()
}

export function blockText({ block }: Seal, root: PageName): string {
  return formatBlock({ ...block, root })
}

export const SEALS: RecordCodec<Seal> = {
  encode: ({ secret, block, signatures }, into) => {
    into.u8(LAYOUT)
    into.bytes(secret)
    into.text(block.cluster)
    into.bytes(bytesOfHex(block.previous))
    for (const name of NUMBERS) into.u64(block[name])
    into.texts(block.voters)
    into.length(signatures.length)
    for (const signature of signatures) writeSignature(into, signature)
  },
  decode: (bytes) =>
    readRecord('seal', bytes, (from) => {
      const layout = from.u8()
      if (layout !== LAYOUT) throw unreadable(`unknown layout ${layout}`)
      const secret = from.bytes(SECRET_BYTES)
      const cluster = from.text()
      const previous = hexOf(from.bytes(HASH_BYTES))
      const numbers = Object.fromEntries(NUMBERS.map((name) => [name, from.u64()]))
      const voters = from.texts()
      const signatures = Array.from({ length: from.length(voters.length) }, () =>
        readSignature(from),
      )
      const block = { cluster, previous, ...(numbers as Record<BlockNumber, number>), voters }
      return { secret, block, signatures }
    }),
  bytesMax: () => BYTES_MAX,
}

/** In the order of the layout. */
const NUMBERS = ['height', 'timeMs', 'term', 'index', 'files', 'folders', 'links', 'bytes'] as const
type BlockNumber = (typeof NUMBERS)[number]

export function writeSignature(
  into: PackedWriter,
  { signer, root, signature }: RootSignature,
): void {
  into.text(signer)
  into.bytes(bytesOfHex(root))
  into.bytes(signature)
}

export function readSignature(from: PackedReader): RootSignature {
  return {
    signer: from.text(),
    root: hexOf(from.bytes(HASH_BYTES)),
    signature: from.bytes(SIGNATURE_BYTES),
  }
}

function bytesOfHex(hex: string): Uint8Array {
  return Buffer.from(hex, 'hex')
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}
