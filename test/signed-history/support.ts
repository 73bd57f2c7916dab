import { createPrivateKey, createPublicKey, type KeyObject, sign } from 'node:crypto'
import { base58btc } from 'multiformats/bases/base58'
import {
  type Block,
  blockHash,
  type CutRule,
  formatBlock,
  formatNote,
  NO_BLOCK,
  type PageName,
  type PageSource,
  type RowChange,
  TreeBuilder,
  type TreeRow,
  type TreeUpdate,
  updateTree,
} from '../../src/signed-history/index.js'

export const SECRET = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8)

/** One byte for each character, so that keys sort as bytes. */
export const bytesOf = (text: string) => new Uint8Array(Buffer.from(text, 'latin1'))
export const textOf = (bytes: Uint8Array) => Buffer.from(bytes).toString('latin1')

export type State = Map<string, string>

export function rowsOfState(state: ReadonlyMap<string, string>): TreeRow[] {
  return [...state]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => [bytesOf(key), bytesOf(value)])
}

export function sortedChanges(changes: ReadonlyMap<string, string | undefined>): RowChange[] {
  return [...changes]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => [bytesOf(key), value === undefined ? undefined : bytesOf(value)])
}

export interface Built {
  root: PageName
  pages: Map<PageName, Uint8Array>
}

export function buildTree(cut: CutRule, rows: Iterable<TreeRow>): Built {
  const pages = new Map<PageName, Uint8Array>()
  const builder = new TreeBuilder(cut, ({ name, bytes }) => pages.set(name, bytes))
  for (const row of rows) builder.add(row)
  return { root: builder.finish(), pages }
}

export function update(
  pages: PageSource,
  cut: CutRule,
  root: PageName,
  changes: readonly RowChange[],
): TreeUpdate {
  const steps = updateTree(pages, cut, root, changes)
  for (;;) {
    const step = steps.next()
    if (step.done) return step.value
  }
}

export interface Signer {
  peerId: string
  key: KeyObject
}

/** Creates a signer. Equal numbers give equal keys. */
export function newSigner(seed: number): Signer {
  // The fixed beginning of an Ed25519 key in PKCS#8.
  const head = Buffer.from('302e020100300506032b657004220420', 'hex')
  const key = createPrivateKey({
    key: Buffer.concat([head, Buffer.alloc(32, seed)]),
    format: 'der',
    type: 'pkcs8',
  })
  const { x } = createPublicKey(key).export({ format: 'jwk' })
  const publicKey = Buffer.from(x!, 'base64url')
  const prefix = Buffer.from('002408011220', 'hex')
  return { key, peerId: base58btc.baseEncode(Buffer.concat([prefix, publicKey])) }
}

export function signedBy(text: string, signers: readonly Signer[]): string {
  const signatures = signers.map(({ key, peerId }) => ({
    signer: peerId,
    signature: new Uint8Array(sign(null, Buffer.from(text), key)),
  }))
  return formatNote({ text, signatures })
}

export const SIGNERS = [1, 2, 3].map(newSigner).sort((a, b) => (a.peerId < b.peerId ? -1 : 1))

export function blockAfter(previous: Block | undefined, change: Partial<Block> = {}): Block {
  const height = (previous?.height ?? 0) + 1
  return {
    cluster: 'c1',
    height,
    previous: previous === undefined ? NO_BLOCK : blockHash(formatBlock(previous)),
    timeMs: 1_800_000_000_000 + height * 3_600_000,
    term: 2,
    index: height * 100,
    root: 'ab'.repeat(32),
    files: 12,
    folders: 3,
    links: 1,
    bytes: 5_000_000_000,
    voters: SIGNERS.map(({ peerId }) => peerId),
    ...change,
  }
}

/** Notes of a chain, signed by the first two of three voters. */
export function chainOf(blocks: number, roots: readonly PageName[] = []): string[] {
  const notes: string[] = []
  let previous: Block | undefined
  for (let n = 0; n < blocks; n++) {
    previous = blockAfter(previous, roots[n] === undefined ? {} : { root: roots[n]! })
    notes.push(signedBy(formatBlock(previous), SIGNERS.slice(0, 2)))
  }
  return notes
}
