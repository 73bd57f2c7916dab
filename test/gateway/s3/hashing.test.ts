/** How often a whole node hashes the body of a signed upload. */
import { createHash, randomBytes } from 'node:crypto'
import { beforeAll, beforeEach, expect, test, vi } from 'vitest'
import { HashPool } from '../../../src/content/index.js'
import { BodyHash } from '../../../src/gateway/s3/body-hash.js'
import { startPeer } from '../../support/nodes.js'
import { S3Client, valuesOf } from '../../support/s3-client.js'

const KIB = 1024
let peer: Awaited<ReturnType<typeof startPeer>>
let s3: S3Client

beforeAll(async () => {
  peer = await startPeer('s3')
  s3 = new S3Client(await peer.client.s3.createKey({}))
  await s3.send('PUT', '/hashed')
})

/** The SHA-256 values that the gateway and the pool have computed, in hexadecimal. */
let computed: string[]
const hex = (digest: Uint8Array) => Buffer.from(digest).toString('hex')

beforeEach(() => {
  computed = []
  const note = (digest: Uint8Array) => {
    computed.push(hex(digest))
    return digest
  }
  const { digest, stream } = HashPool.prototype
  const { digests } = BodyHash.prototype
  vi.spyOn(HashPool.prototype, 'digest').mockImplementation(function (this: HashPool, ...args) {
    return digest.apply(this, args).then(note)
  })
  vi.spyOn(HashPool.prototype, 'stream').mockImplementation(function (this: HashPool, ...args) {
    const hash = stream.apply(this, args)
    const end = hash.digest.bind(hash)
    return Object.assign(hash, { digest: () => end().then(note) })
  })
  vi.spyOn(BodyHash.prototype, 'digests').mockImplementation(async function (this: BodyHash) {
    const all = await digests.call(this)
    // Those of a large body come from the pool, and are noted already.
    for (const each of all) if (!computed.includes(hex(each))) note(each)
    return all
  })
  return () => vi.restoreAllMocks()
})

test.each([
  ['a small object', 4 * KIB],
  ['one chunk', 100 * KIB],
  ['one slab', 1024 * KIB],
  ['several slabs', 5000 * KIB],
])('the hash of a signed body is computed once: %s', async (_, sizeBytes) => {
  const [id] = valuesOf(await s3.send('POST', '/hashed/parts?uploads'), 'UploadId')
  for (const path of ['/hashed/whole', `/hashed/parts?uploadId=${id}&partNumber=1`]) {
    const body = randomBytes(sizeBytes)
    const sum = createHash('sha256').update(body).digest('hex')
    expect((await s3.send('PUT', path, { body })).status).toBe(200)
    expect(
      computed.filter((each) => each === sum),
      path,
    ).toHaveLength(1)
  }
})
