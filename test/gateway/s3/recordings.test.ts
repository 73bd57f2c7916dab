// @module-tag slow
/**
 * Replays requests of real S3 clients, with their own signatures. The answers must be those with
 * which the clients were satisfied. After a change on purpose, let the clients judge it:
 * `UPDATE_GOLDEN=1 npm run test:clients`.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { MultipartUploads } from '../../../src/drive/buckets/multipart.js'
import { startPeer } from '../../support/nodes.js'
import { jsonLines } from '../../support/processes.js'
import {
  type Exchange,
  essenceOf,
  type Heading,
  RECORDINGS,
  STORY_KEY,
} from '../../support/recordings.js'
import { sendAsIs, valuesOf } from '../../support/s3-client.js'

afterEach(() => void vi.restoreAllMocks())

/** Signatures are valid for some minutes. */
function setClock(time: string): void {
  const trueNow = Date.now.bind(Date)
  const aheadMs = Date.parse(time) - trueNow()
  vi.spyOn(Date, 'now').mockImplementation(() => trueNow() + aheadMs)
}

/**
 * The id of an upload is random, and signed. The node finds an upload by each id that is added to
 * the returned map.
 */
function aliasesOfUploads(): Map<string, string> {
  const aliases = new Map<string, string>()
  const { find } = MultipartUploads.prototype
  vi.spyOn(MultipartUploads.prototype, 'find').mockImplementation(function (
    this: MultipartUploads,
    id,
    ...rest
  ) {
    return find.call(this, aliases.get(id) ?? id, ...rest)
  })
  return aliases
}

test.for(readdirSync(RECORDINGS))(
  'the requests in %s get their recorded responses',
  async (file) => {
    const lines = jsonLines<unknown>(readFileSync(join(RECORDINGS, file), 'utf8'))
    const [{ client, recorded }, ...exchanges] = lines as [Heading, ...Exchange[]]
    setClock(recorded)
    const aliases = aliasesOfUploads()
    const { client: api } = await startPeer('a', {
      's3.listen': '127.0.0.1:0',
      's3.access_key': STORY_KEY.id,
      's3.secret_key': STORY_KEY.secret,
    })
    const { endpoint } = await api.s3.createKey({})
    expect(exchanges.length).toBeGreaterThan(10)
    for (const { method, target, headers, body, answer: expected } of exchanges) {
      const answer = await sendAsIs(endpoint + target, method, headers, Buffer.from(body, 'latin1'))
      const found = essenceOf(answer)
      const [id] = valuesOf(answer, 'UploadId')
      const [recordedId] = valuesOf({ text: expected.body }, 'UploadId')
      if (id !== undefined && recordedId !== undefined) {
        aliases.set(recordedId, id)
        found.body = found.body.replace(id, recordedId)
      }
      expect(found, `${client}: ${method} ${target}`).toEqual(expected)
    }
  },
)
