/**
 * Encodes and decodes manifests, the Protocol Buffers messages that describe files, composed files
 * and directories. The format is specified in docs/internals/formats.md#manifests.
 *
 * A CID is a hash of the encoded bytes, so every manifest must have exactly one encoding. Protocol
 * Buffers doesn't guarantee that, so `checkCanonical` scans the raw bytes before the generated
 * decoder sees them. For the same reason, the decoder rejects redundant representations, such as a
 * valid UTF-8 name stored in the field for raw bytes.
 *
 * Manifests may come from untrusted peers. The decoder therefore checks every rule that can be
 * checked on a single manifest: size limits, levels, child counts, sums of lengths, the form of
 * each CID, and the validity and order of names. The rest of the code relies on these rules without
 * checking them again. Rules that relate a child to its parent are checked during traversal, in
 * `file-map.ts` and `walk.ts`.
 *
 * The decoder works on a private copy of its input, because the input may be shared memory that
 * another thread can modify after validation. Decoded digests are views of that copy.
 *
 * The encoder doesn't validate its input; that is the builders' job. It writes the children of file
 * nodes by hand, because the generated encoder is ten times slower for them.
 */
import { isUtf8 } from 'node:buffer'
import { DpsError, wireBytes } from '../base/index.js'
import {
  type Chunking as WireChunking,
  type ComposedFile as WireComposed,
  Directory as WireDirectory,
  File as WireFile,
  Manifest as WireManifest,
} from '../wire/content/manifest.js'
import { checkCanonical, MANIFEST_SCHEMA } from './canonical.js'
import { type Chunking, checkChunking, MAX_CHUNK_BYTES, MAX_CONTENT_BYTES } from './chunking.js'
import {
  type ChunkKind,
  CID_BYTES,
  cidOver,
  codecOf,
  DIGEST_BYTES,
  type Digest,
  kindOf,
} from './cid.js'
import {
  type ComposedNode,
  type DirectoryChild,
  type DirectoryEntry,
  type DirectoryNode,
  type FileIndex,
  type FileLeaf,
  type FileNode,
  type FileRoot,
  MANIFEST_BYTES_MAX,
  type Manifest,
} from './manifest.js'
import {
  bytesOfName,
  checkName,
  checkTarget,
  compareNames,
  isText,
  nameOfBytes,
  quoted,
} from './names.js'
import { checkComposed, checkFileRoot, chunksPerChild } from './shape.js'
import {
  DIRECTORY_ITEMS_BYTES_MAX,
  delimited,
  itemsBytes,
  varintBytes,
  writeVarint,
} from './sizes.js'

// Maximum level of a file or directory manifest. With up to 16,384 children per node, three levels
// above the leaves are enough for MAX_CONTENT_BYTES in the smallest chunks, and for more directory
// entries than any disk has inodes.
const LEVEL_MAX = 3

// Maximum number of entries in a directory. The count must be exactly representable as a double.
const ENTRIES_MAX = 2 ** 48

/** Number of manifest kinds in the top-level oneof: file, directory and composed file. */
const KINDS = 3

/**
 * Decodes and validates a manifest. The format is Protocol Buffers in a canonical form; see
 * docs/internals/formats.md#manifests.
 *
 * @returns the manifest. Its digests are views of a private copy, so the caller may reuse `bytes`
 * @throws INVALID_ARGUMENT unless the bytes are exactly what {@link encodeManifest} would write
 */
export function decodeManifest(bytes: Uint8Array): Manifest {
  if (bytes.length > MANIFEST_BYTES_MAX) throw bad(`it is too large (${bytes.length} bytes)`)
  // Copy the bytes, because another thread could modify a shared buffer after it has been
  // validated.
  const own = new Uint8Array(bytes)
  if (own.length > 0 && own[0]! >> 3 > KINDS) throw bad('it needs a newer version of dps-node')
  let wire: WireManifest
  try {
    checkCanonical(own, MANIFEST_SCHEMA)
    wire = WireManifest.decode(own)
  } catch (cause) {
    const why = cause instanceof DpsError ? cause.message : 'the bytes are not a valid manifest'
    throw bad(why, cause)
  }
  if (wire.file !== undefined) return fileFromWire(wire.file)
  if (wire.directory !== undefined) return directoryFromWire(wire.directory)
  if (wire.composed !== undefined) return composedFromWire(wire.composed)
  throw bad('it is empty')
}

/** Encodes a manifest in its canonical form, without validating it. */
export function encodeManifest(manifest: Manifest): Uint8Array {
  switch (manifest.type) {
    case 'file-leaf':
    case 'file-index':
      return encodeFile(manifest)
    case 'composed':
      return encodeComposed(manifest)
    default:
      return WireManifest.encode({ directory: directoryToWire(manifest) })
  }
}

// ---------------------------------------------------------------- files

// The children are encoded by hand. The generated encoder creates objects for each child and takes
// ten times as long.
function encodeFile(node: FileLeaf | FileIndex): Uint8Array {
  return encodeNode(node, WireFile.encode(headToWire(node)), { kind: 1, cids: 6, sizes: 7 })
}

function encodeComposed(node: ComposedNode): Uint8Array {
  const level = node.level === 0 ? [] : [1 << 3, node.level]
  return encodeNode(node, Uint8Array.from(level), { kind: 3, cids: 2, sizes: 3, counts: 4 })
}

/** Field numbers from `manifest.proto`. */
interface FieldNumbers {
  kind: number
  cids: number
  sizes: number
  counts?: number
}

function encodeNode(node: FileNode, head: Uint8Array, fields: FieldNumbers): Uint8Array {
  const { level, digests } = node
  const numbers = [{ field: fields.sizes, values: node.sizesBytes }]
  if (node.type === 'composed' && level > 0) {
    numbers.push({ field: fields.counts!, values: node.chunkCounts })
  }
  let bodyBytes = head.length + digests.length * delimited(CID_BYTES)
  for (const { values } of numbers) for (const value of values) bodyBytes += 1 + varintBytes(value)
  const out = new Uint8Array(delimited(bodyBytes))
  out[0] = (fields.kind << 3) | 2
  let at = writeVarint(out, 1, bodyBytes)
  out.set(head, at)
  at += head.length
  const codec = codecOf(level === 0 ? 'chunk' : 'manifest')
  for (const digest of digests) {
    out[at] = (fields.cids << 3) | 2
    out[at + 1] = CID_BYTES
    writeCid(out, at + 2, codec, digest)
    at += 2 + CID_BYTES
  }
  for (const { field, values } of numbers) {
    for (const value of values) {
      out[at] = field << 3
      at = writeVarint(out, at + 1, value)
    }
  }
  return out
}

function composedFromWire({ level, cids, sizesBytes, chunkCounts }: WireComposed): ComposedNode {
  const kind = level === 0 ? 'chunk' : 'manifest'
  const digests = cids.map((cid, i) => digestFromWire(kind, cid, () => `child ${i}`))
  if (chunkCounts.length !== (level === 0 ? 0 : cids.length) || sizesBytes.length !== cids.length) {
    throw bad(
      `it has ${cids.length} CIDs, but ${sizesBytes.length} lengths and ${chunkCounts.length} counts`,
    )
  }
  const counts = level === 0 ? cids.map(() => 1) : chunkCounts
  const sizeBytes = sizesBytes.reduce(addSize, 0)
  const chunks = counts.reduce((sum, count) => sum + count, 0)
  const type = 'composed' as const
  const node = { type, level, digests, sizesBytes, chunkCounts: counts, sizeBytes, chunks }
  checkComposed(node)
  return node
}

/** Converts all fields of a file node except its children to the wire type. */
function headToWire(node: FileLeaf | FileIndex): WireFile {
  const { root } = node
  return {
    level: node.level,
    ...(root && { originalContentSha256: wireBytes(root.sha256) }),
    originalContentSizeBytes: root === undefined ? 0 : node.sizeBytes,
    ...(root?.chunking && { chunking: chunkingToWire(root.chunking) }),
    chunkCount: node.level === 0 ? 0 : node.chunks,
    cids: [],
    sizesBytes: [],
  }
}

function fileFromWire(wire: WireFile): FileNode {
  const { level, cids, sizesBytes } = wire
  if (level > LEVEL_MAX) throw bad(`level ${level} is too high`)
  if (cids.length !== sizesBytes.length) {
    throw bad(`it has ${cids.length} CIDs, but ${sizesBytes.length} lengths`)
  }
  const kind = level === 0 ? 'chunk' : 'manifest'
  const digests = cids.map((cid, i) => digestFromWire(kind, cid, () => `child ${i}`))
  const chunks = level === 0 ? cids.length : wire.chunkCount
  if (level === 0 && wire.chunkCount !== 0) throw bad('a leaf must not have a chunk count')
  const span = chunksPerChild(level)
  if (cids.length !== Math.ceil(chunks / span)) {
    throw bad(`${cids.length} children can't hold ${chunks} chunks`)
  }

  let sizeBytes = 0
  for (let i = 0; i < sizesBytes.length; i++) {
    const size = sizesBytes[i]!
    const below = Math.min(span, chunks - i * span)
    if (size < below || size > below * MAX_CHUNK_BYTES) {
      throw bad(`child ${i} can't have ${size} bytes in ${below} chunks`)
    }
    sizeBytes = addSize(sizeBytes, size)
  }

  const root = rootFromWire(wire, sizeBytes)
  if (root === undefined && chunks === 0) throw bad('an inner node has no chunks')
  const node: FileLeaf | FileIndex =
    level === 0
      ? { type: 'file-leaf', level, digests, sizesBytes, sizeBytes, chunks }
      : { type: 'file-index', level, digests, sizesBytes, sizeBytes, chunks }
  if (root === undefined) return node
  node.root = root
  checkFileRoot(node, root)
  return node
}

function rootFromWire(wire: WireFile, sizeBytes: number): FileRoot | undefined {
  const { originalContentSha256: sha256, originalContentSizeBytes, chunking } = wire
  if (sha256 === undefined) {
    if (originalContentSizeBytes !== 0 || chunking !== undefined) {
      throw bad("it has root fields but is missing the file's sha2-256")
    }
    return undefined
  }
  if (sha256.length !== DIGEST_BYTES)
    throw bad(`the sha2-256 has an invalid length of ${sha256.length} bytes`)
  if (originalContentSizeBytes !== sizeBytes) {
    throw bad(`the lengths add up to ${sizeBytes} bytes, not ${originalContentSizeBytes}`)
  }
  return chunking === undefined ? { sha256 } : { sha256, chunking: chunkingFromWire(chunking) }
}

function chunkingToWire(chunking: Chunking): WireChunking {
  if (chunking.kind === 'fixed') return { fixed: { steps: chunking.steps } }
  const { minBytes, avgBytes, maxBytes, normalization } = chunking
  return { fastcdc: { minBytes, avgBytes, maxBytes, normalization } }
}

function chunkingFromWire({ fixed, fastcdc }: WireChunking): Chunking {
  if (fixed !== undefined) return checkChunking({ kind: 'fixed', steps: fixed.steps })
  if (fastcdc !== undefined) return checkChunking({ kind: 'fastcdc', ...fastcdc })
  throw bad('it uses an unknown chunker')
}

// ---------------------------------------------------------------- directories

function directoryToWire(node: DirectoryNode): WireDirectory {
  if (node.type === 'directory-leaf') {
    return { level: 0, entries: node.entries.map(entryToWire), children: [] }
  }
  return { level: node.level, entries: [], children: node.children.map(childToWire) }
}

function entryToWire(entry: DirectoryEntry): WireDirectory.Entry {
  const [name, nameBytes] = nameToWire(entry.name)
  if (entry.kind === 'symlink') {
    const kind = WireDirectory.Kind.SYMLINK
    const [symlinkTarget, symlinkTargetBytes] = nameToWire(entry.target)
    return { name, nameBytes, kind, sizeBytes: 0, symlinkTarget, symlinkTargetBytes }
  }
  return {
    name,
    nameBytes,
    kind: entry.kind === 'file' ? WireDirectory.Kind.FILE : WireDirectory.Kind.DIRECTORY,
    cid: wireBytes(entry.cid.bytes),
    sizeBytes: entry.sizeBytes,
    symlinkTarget: '',
  }
}

function childToWire(child: DirectoryChild): WireDirectory.Child {
  const [firstName, firstNameBytes] = nameToWire(child.firstName)
  return {
    cid: cidToWire('manifest', child.digest),
    sizeBytes: child.sizeBytes,
    entryCount: child.entries,
    firstName,
    firstNameBytes,
  }
}

/**
 * Converts a name to its two wire fields. A valid UTF-8 name uses the text field, and any other
 * name uses the bytes field.
 */
function nameToWire(name: string): [text: string, bytes?: Uint8Array<ArrayBuffer>] {
  return isText(name) ? [name] : ['', wireBytes(bytesOfName(name))]
}

function nameFromWire(text: string, bytes: Uint8Array | undefined): string {
  if (bytes === undefined) return text
  if (text !== '' || isUtf8(bytes))
    throw bad(`the name ${quoted(nameOfBytes(bytes))} is text, but encoded as bytes`)
  return nameOfBytes(bytes)
}

function directoryFromWire(wire: WireDirectory): DirectoryNode {
  const { level } = wire
  if (level > LEVEL_MAX) throw bad(`level ${level} is too high`)
  if (level === 0 ? wire.children.length > 0 : wire.entries.length > 0) {
    throw bad('a directory node must not mix entries and children')
  }
  const node = level === 0 ? leafFromWire(wire) : indexFromWire(wire)
  if (itemsBytes(node) > DIRECTORY_ITEMS_BYTES_MAX) throw bad('a directory node is too large')
  return node
}

function leafFromWire(wire: WireDirectory): DirectoryNode {
  let sizeBytes = 0
  let before: string | undefined
  const entries = wire.entries.map((each) => {
    const entry = entryFromWire(each)
    checkOrder(before, entry.name)
    before = entry.name
    sizeBytes = addSize(sizeBytes, entry.sizeBytes)
    return entry
  })
  return { type: 'directory-leaf', level: 0, entries, sizeBytes }
}

function entryFromWire(wire: WireDirectory.Entry): DirectoryEntry {
  const { cid, sizeBytes } = wire
  const name = nameFromWire(wire.name, wire.nameBytes)
  const symlinkTarget = nameFromWire(wire.symlinkTarget, wire.symlinkTargetBytes)
  checkName(name)
  if (wire.kind === WireDirectory.Kind.SYMLINK) {
    if (cid !== undefined || sizeBytes !== 0)
      throw bad(`symlink ${quoted(name)} must not have a CID or a size`)
    checkTarget(name, symlinkTarget)
    return { name, kind: 'symlink', target: symlinkTarget, sizeBytes: 0 }
  }
  if (symlinkTarget !== '') throw bad(`${quoted(name)} is not a symlink but has a target`)
  if (cid === undefined) throw bad(`${quoted(name)} has no CID`)
  // A file's CID may refer directly to a raw chunk. All other CIDs here must refer to manifests.
  const isFile = wire.kind === WireDirectory.Kind.FILE
  const kind = isFile && cid[1] === codecOf('chunk') ? 'chunk' : 'manifest'
  digestFromWire(kind, cid, () => quoted(name))
  const entry: DirectoryEntry = {
    name,
    kind: isFile ? 'file' : 'directory',
    cid: cidOver(cid),
    sizeBytes,
  }
  checkEntrySize(entry)
  return entry
}

function indexFromWire(wire: WireDirectory): DirectoryNode {
  if (wire.children.length === 0) throw bad('an inner node has no children')
  let sizeBytes = 0
  let entries = 0
  let before: string | undefined
  const children = wire.children.map((each, i): DirectoryChild => {
    const { cid, entryCount } = each
    const firstName = nameFromWire(each.firstName, each.firstNameBytes)
    checkName(firstName)
    checkOrder(before, firstName)
    before = firstName
    sizeBytes = addSize(sizeBytes, each.sizeBytes)
    entries += entryCount
    if (entryCount === 0 || entries > ENTRIES_MAX)
      throw bad(`child ${i} has an invalid entry count of ${entryCount}`)
    if (cid === undefined) throw bad(`child ${i} has no CID`)
    const digest = digestFromWire('manifest', cid, () => `child ${i}`)
    return { digest, sizeBytes: each.sizeBytes, entries: entryCount, firstName }
  })
  return { type: 'directory-index', level: wire.level, children, entries, sizeBytes }
}

/**
 * Validates a directory entry before it is encoded, using the same rules as {@link decodeManifest}.
 * @throws INVALID_ARGUMENT if the entry is invalid
 */
export function checkEntry(entry: DirectoryEntry): void {
  checkName(entry.name)
  if (entry.kind === 'symlink') {
    checkTarget(entry.name, entry.target)
    return
  }
  if (entry.kind === 'directory' && kindOf(entry.cid) !== 'manifest') {
    throw bad(`directory ${quoted(entry.name)} has the CID of a chunk`)
  }
  checkEntrySize(entry)
}

function checkEntrySize(entry: DirectoryEntry & { kind: 'file' | 'directory' }): void {
  const { name, sizeBytes } = entry
  const most = kindOf(entry.cid) === 'chunk' ? MAX_CHUNK_BYTES : MAX_CONTENT_BYTES
  if (!Number.isSafeInteger(sizeBytes) || sizeBytes < 0 || sizeBytes > most) {
    throw bad(`${quoted(name)} has an invalid size of ${sizeBytes} bytes`)
  }
}

/**
 * Checks that `name` comes after the previous name, `before`, in byte order.
 * @throws INVALID_ARGUMENT if it is a duplicate or out of order
 */
export function checkOrder(before: string | undefined, name: string): void {
  if (before === undefined) return
  const order = compareNames(before, name)
  if (order === 0) throw bad(`${quoted(name)} occurs twice in one directory`)
  if (order > 0) throw bad(`${quoted(name)} follows ${quoted(before)}, which is not in byte order`)
}

// ---------------------------------------------------------------- both

// Manifests store full CIDs. They take 6 more bytes per chunk than bare digests, but let any
// program that reads protobuf find what a manifest refers to.
function cidToWire(kind: ChunkKind, digest: Digest): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(CID_BYTES)
  writeCid(bytes, 0, codecOf(kind), digest)
  return bytes
}

function writeCid(out: Uint8Array, at: number, codec: number, digest: Digest): void {
  out[at] = 1
  out[at + 1] = codec
  out[at + 2] = 0x12
  out[at + 3] = DIGEST_BYTES
  out.set(digest, at + CID_BYTES - DIGEST_BYTES)
}

function digestFromWire(kind: ChunkKind, cid: Uint8Array, what: () => string): Digest {
  if (
    cid.length !== CID_BYTES ||
    cid[0] !== 1 ||
    cid[1] !== codecOf(kind) ||
    cid[2] !== 0x12 ||
    cid[3] !== DIGEST_BYTES
  ) {
    throw bad(`${what()}: not the CID of a ${kind}`)
  }
  return cid.subarray(CID_BYTES - DIGEST_BYTES)
}

function addSize(sum: number, sizeBytes: number): number {
  const total = sum + sizeBytes
  if (total > MAX_CONTENT_BYTES) throw bad(`it claims more than ${MAX_CONTENT_BYTES} bytes`)
  return total
}

// Use exit code 1 rather than 2, because the data is invalid, not the command line.
function bad(why: string, cause?: unknown): DpsError {
  return new DpsError('INVALID_ARGUMENT', `manifest: ${why}`, { cause, exitCode: 1 })
}
