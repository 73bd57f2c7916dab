import { createHash, randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { expect, test, vi } from 'vitest'
import { HashPool } from '../../../src/content/index.js'
import { ObjectBody } from '../../../src/gateway/s3/object-body.js'
import { collect } from '../../support/files.js'
import { cleanUp } from '../../support/temp.js'

test.each([1000, 3_000_000])(
  'object body: one SHA-256 serves the signature, the checksum and the file (%i bytes)',
  async (size) => {
    const bytes = randomBytes(size)
    const sum = createHash('sha256').update(bytes).digest()
    const hashes = new HashPool()
    cleanUp(() => hashes.close())
    const streams = vi.spyOn(hashes, 'stream')
    const bodyOf = (sent: Uint8Array) => {
      const payload = sum.toString('hex')
      const claim = { accessKeyId: '', time: '', scope: '', signature: '', payload }
      const headers = {
        'content-length': `${size}`,
        'x-amz-checksum-sha256': sum.toString('base64'),
      }
      const signing = { claim, signingKey: new Uint8Array(0) }
      return new ObjectBody(Readable.from([sent]), headers, { signing, hashes })
    }
    const body = bodyOf(bytes)
    await collect(body)
    expect(body.sha256!()).toEqual(new Uint8Array(sum))
    expect(body.md5).toBe(createHash('md5').update(bytes).digest('hex'))
    expect(body.checksum).toEqual({ algorithm: 'sha256', value: sum.toString('base64') })
    expect(streams.mock.calls.flat()).toEqual(size > 2 ** 20 ? ['md5', 'sha256'] : [])

    const wrong = bodyOf(randomBytes(size))
    await expect(collect(wrong)).rejects.toMatchObject({ s3Code: 'XAmzContentSHA256Mismatch' })
    expect(wrong.sha256).toThrow()
  },
)
