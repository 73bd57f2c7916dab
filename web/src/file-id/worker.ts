/**
 * Web worker that computes the CID that the drive would assign to a file. It runs the node's own
 * code, so the two results always match.
 */
import { sha256 as hasher } from '@noble/hashes/sha2.js'
import { FileTreeBuilder } from '../../../src/content/builders'
import { AUTO_CHUNKING, chunkSizeAt } from '../../../src/content/chunking'
import { formatCid } from '../../../src/content/cid'

/**
 * Hashes one chunk with Web Crypto, which is much faster than JavaScript. Web Crypto has no
 * incremental API, so it can't be used for the whole-file hash.
 */
async function digestOf(bytes: Uint8Array<ArrayBuffer>): Promise<Uint8Array> {
  // Web Crypto is unavailable without TLS, except on localhost.
  if (crypto.subtle === undefined) return hasher(bytes)
  return new Uint8Array(await crypto.subtle.digest('SHA-256', bytes))
}

async function cidOf(file: File): Promise<string> {
  const whole = hasher.create()
  const builder = new FileTreeBuilder(AUTO_CHUNKING, () => {})
  for (let offset = 0; offset < file.size; ) {
    const end = offset + chunkSizeAt(AUTO_CHUNKING, offset)
    const bytes = new Uint8Array(await file.slice(offset, end).arrayBuffer())
    const digest = digestOf(bytes)
    whole.update(bytes)
    await builder.add(await digest, bytes.length)
    offset = end
  }
  return formatCid((await builder.finish(whole.digest())).cid)
}

addEventListener('message', ({ data: file }: MessageEvent<File>) => {
  cidOf(file).then(
    (cid) => postMessage(cid),
    // The file was modified or deleted in the meantime.
    () => postMessage(undefined),
  )
})
