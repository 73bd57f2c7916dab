/** Requests that real S3 clients have sent, with the answers that satisfied them. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { type S3Answer, sendAsIs } from './s3-client.js'
import { cleanUp, tempDir } from './temp.js'

/** Each file has lines of JSON: a {@link Heading}, then one {@link Exchange} for each request. */
export const RECORDINGS = join(import.meta.dirname, '../fixtures/s3-clients')
/** The key that has signed the recordings. Only nodes of tests accept it. */
export const STORY_KEY = { id: 'story', secret: 'not-a-secret' }

export interface Heading {
  /** With its version. */
  client: string
  recorded: string
}

export interface Exchange {
  method: string
  target: string
  headers: Record<string, string>
  /** One character for each byte. */
  body: string
  answer: ReturnType<typeof essenceOf>
}

/** These requests are too large to keep, or name a version, whose id differs from run to run. */
const LEFT_OUT = /large|versioned/
const COMPARED_HEADERS = /^(etag|content-(range|type)|x-amz-(checksum|meta)-.*)$/
const VARYING = /<(LastModified|CreationDate|Location|RequestId|Message)>[^<]*/g

/** The parts of an answer that are the same in each run, but for the id of a transaction. */
export function essenceOf({ status, headers, bytes }: S3Answer) {
  return {
    status,
    headers: Object.fromEntries([...headers].filter(([name]) => COMPARED_HEADERS.test(name))),
    body: bytes.toString('latin1').replace(VARYING, '<$1>'),
  }
}

/**
 * Starts a proxy that passes requests on to a node, unchanged, and keeps them in the order of their
 * answers.
 * @returns with `ca`, the file with its certificate
 */
export async function startRecorder(node: string, scheme: 'http' | 'https') {
  const exchanges: Exchange[] = []
  const passOn: RequestListener = async (request, response) => {
    const { method = '', url: target = '' } = request
    // No client signs this header, which describes the machine.
    const { 'user-agent': _, ...headers } = request.headers as Record<string, string>
    const body = await buffer(request)
    const answer = await sendAsIs(node + target, method, headers, body)
    if (!LEFT_OUT.test(target)) {
      const sent = { method, target, headers, body: body.toString('latin1') }
      exchanges.push({ ...sent, answer: essenceOf(answer) })
    }
    response.writeHead(answer.status, Object.fromEntries(answer.headers)).end(answer.bytes)
  }
  const folder = tempDir()
  const [ca, key] = [join(folder, 'ca.crt'), join(folder, 'key')]
  const create =
    'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=recorder -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE'
  execFileSync('openssl', [...create.split(' '), '-out', ca, '-keyout', key], { stdio: 'pipe' })
  const server =
    scheme === 'http'
      ? createServer(passOn)
      : createTlsServer({ cert: readFileSync(ca), key: readFileSync(key) }, passOn)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanUp(() => void server.close())
  const { port } = server.address() as AddressInfo
  return { endpoint: `${scheme}://127.0.0.1:${port}`, ca, exchanges }
}
