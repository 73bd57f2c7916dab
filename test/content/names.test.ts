/**
 * Names are bytes on disk and strings in this code. The conversion must be unique and reversible.
 */
import { randomInt } from 'node:crypto'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  bytesOfName,
  cidOf,
  compareNames,
  DirectoryTreeBuilder,
  decodeManifest,
  directoryEntries,
  isText,
  nameOfBytes,
  readableName,
  sha256,
} from '../../src/content/index.js'
import { Directory, Manifest } from '../../src/wire/content/manifest.js'
import { Blocks, collect } from './support.js'

/**
 * Bytes that begin, continue or break a UTF-8 character, and complete characters of each length.
 */
const PIECES = ['a', 'é', '€', '😀', '\u{e000}'].map((text) => Buffer.from(text))
for (const byte of [0x62, 0x80, 0xbf, 0xc3, 0xe2, 0x82, 0xed, 0xa0, 0xf0, 0x9f, 0xff]) {
  PIECES.push(Buffer.of(byte))
}

function someBytes(): Buffer {
  const pieces = Array.from({ length: randomInt(1, 6) }, () => PIECES[randomInt(PIECES.length)]!)
  return Buffer.concat(pieces)
}

test('names: arbitrary bytes round-trip, and sort in byte order', () => {
  for (let i = 0; i < 3_000; i++) {
    const [a, b] = [someBytes(), someBytes()]
    const [nameA, nameB] = [nameOfBytes(a), nameOfBytes(b)]
    expect(bytesOfName(nameA)).toEqual(a)
    const order = Math.sign(compareNames(nameA, nameB))
    if (order !== Buffer.compare(a, b)) expect([a, b, order]).toEqual([a, b, Buffer.compare(a, b)])
  }
})

test('names: bytes that are not UTF-8 are shown as escapes', () => {
  const name = nameOfBytes(Buffer.from([0x63, 0x61, 0x66, 0xe9]))
  expect(isText(name)).toBe(false)
  expect(readableName(name)).toBe('caf\\xe9')
  expect(readableName('café')).toBe('café')
})

test('names: a directory preserves its names, even across several manifests', async () => {
  const blocks = new Blocks()
  const builder = new DirectoryTreeBuilder(blocks.emit)
  const cid = cidOf('manifest', sha256(Buffer.from('x')))
  // So long that about 2,000 of them fill a manifest of 2 MiB.
  const names = Array.from({ length: 2_500 }, (_, i) =>
    nameOfBytes(Buffer.concat([Buffer.of(0xe9, 0x40 + (i >> 6), 0x40 + (i & 63)), LONG])),
  )
  const sorted = [...new Set(names)].sort(compareNames)
  for (const name of sorted) await builder.add({ name, kind: 'file', cid, sizeBytes: 1 })
  const root = await builder.finish()
  expect(blocks.map.size).toBeGreaterThan(2)
  const found = await collect(directoryEntries(root.cid, blocks.load))
  expect(found.map(({ name }) => name)).toEqual(sorted)
})
const LONG = Buffer.alloc(900, 'n')

test('names: each name has exactly one string representation', () => {
  const directory = (entry: Partial<Directory.Entry>) => {
    const whole = { name: '', kind: Directory.Kind.SYMLINK, sizeBytes: 0, symlinkTarget: 'to' }
    const entries = [{ ...whole, ...entry }]
    return Manifest.encode({ directory: { level: 0, entries, children: [] } })
  }
  expect(decodeManifest(directory({ nameBytes: new Uint8Array([0xe9]) }))).toMatchObject({
    entries: [{ name: '\udce9' }],
  })
  for (const entry of [
    { nameBytes: new Uint8Array(Buffer.from('text')) },
    { nameBytes: new Uint8Array([0xe9]), name: 'a' },
    { nameBytes: new Uint8Array([0xe9, 0x2f]) },
    { nameBytes: new Uint8Array(0) },
  ]) {
    expect(() => decodeManifest(directory(entry))).toThrow(DpsError)
  }
  const builder = new DirectoryTreeBuilder(() => {})
  // The two bytes of é, each escaped as if it were not UTF-8.
  const other = {
    name: '\udcc3\udca9',
    kind: 'symlink' as const,
    target: 'a',
    sizeBytes: 0 as const,
  }
  expect(() => builder.add(other)).toThrow('not valid Unicode')
})
