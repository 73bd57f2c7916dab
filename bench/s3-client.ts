/**
 * A small S3 client on bare sockets. The client of the tests, with `fetch`, takes more processor
 * time for a small PUT than a node does, and both share the cores.
 */
import { createHash } from 'node:crypto'
import net from 'node:net'
import { hmac, signingKeyOf } from '../src/gateway/s3/signature.js'
import type { S3Access } from '../test/support/s3-client.js'

const NEWLINES = '\r\n\r\n'

export interface Answer {
  status: number
  /** The headers, in one text. */
  head: string
  text: string
  /** The length of the body. */
  bytes: number
}

export interface SendOptions {
  body?: string | Uint8Array
  /** Names in lower case. */
  headers?: Record<string, string>
  /** The body of an answer with the status 200 is only counted. */
  discard?: boolean
}

export class LightClient {
  readonly #access: S3Access
  readonly #url: URL
  readonly #idle: Connection[] = []
  #day = ''
  #signingKey: Buffer = Buffer.alloc(0)

  constructor(access: S3Access) {
    this.#access = access
    this.#url = new URL(access.endpoint)
  }

  /**
   * @param target path and query, encoded, with the parameters in alphabetical order
   * @throws unless the status is 200
   */
  async send(
    method: string,
    target: string,
    { body = '', headers = {}, discard = false }: SendOptions = {},
  ): Promise<Answer> {
    const connection = this.#idle.pop() ?? new Connection(this.#url)
    const head = this.#signed(method, target, headers, Buffer.byteLength(body))
    const answer = await connection.exchange(head, body, discard)
    this.#idle.push(connection)
    if (answer.status !== 200)
      throw new Error(`${method} ${target}: ${answer.head}\n${answer.text}`)
    return answer
  }

  close(): void {
    for (const connection of this.#idle.splice(0)) connection.close()
  }

  #signed(method: string, target: string, headers: Record<string, string>, bytes: number): string {
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '')
    const day = time.slice(0, 8)
    const scope = `${day}/us-east-1/s3/aws4_request`
    if (day !== this.#day) this.#signingKey = signingKeyOf(this.#access.secret, scope)
    this.#day = day
    const fields = {
      ...headers,
      host: this.#url.host,
      'x-amz-content-sha256': 'UNSIGNED-PAYLOAD',
      'x-amz-date': time,
    }
    const sorted = Object.entries(fields).sort(([a], [b]) => (a < b ? -1 : 1))
    const names = sorted.map(([name]) => name).join(';')
    const lines = sorted.map(([name, value]) => `${name}:${value}`)
    const [path, query = ''] = target.split('?')
    const request = [method, path, query, ...lines, '', names, 'UNSIGNED-PAYLOAD'].join('\n')
    const digest = createHash('sha256').update(request).digest('hex')
    const text = ['AWS4-HMAC-SHA256', time, scope, digest].join('\n')
    const signature = hmac(this.#signingKey, text).toString('hex')
    const credential = `Credential=${this.#access.id}/${scope}`
    const authorization = `AWS4-HMAC-SHA256 ${credential},SignedHeaders=${names},Signature=${signature}`
    const rest = [`authorization:${authorization}`, `content-length:${bytes}`]
    return [`${method} ${target} HTTP/1.1`, ...lines, ...rest].join('\r\n') + NEWLINES
  }
}

/** Sends one request at a time. */
class Connection {
  readonly #socket: net.Socket
  #waiting: { resolve(answer: Answer): void; reject(error: Error): void } | undefined
  #pieces: Buffer[] = []
  /** Bytes that the answer still lacks. Undefined until its headers have arrived. */
  #left: number | undefined
  #head = ''
  #bytes = 0
  #discards = false

  constructor({ hostname, port }: URL) {
    this.#socket = net.connect({ host: hostname, port: Number(port), noDelay: true })
    this.#socket.on('data', (bytes) => this.#arrived(bytes))
    this.#socket.on('error', (error) => this.#waiting?.reject(error))
    this.#socket.on('close', () => this.#waiting?.reject(new Error('the connection was closed')))
  }

  close(): void {
    this.#socket.destroy()
  }

  exchange(head: string, body: string | Uint8Array, discard: boolean): Promise<Answer> {
    this.#discards = discard
    this.#socket.cork()
    this.#socket.write(head, 'latin1')
    if (body.length > 0) this.#socket.write(body)
    this.#socket.uncork()
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject }
    })
  }

  #arrived(bytes: Buffer): void {
    let rest = bytes
    if (this.#left === undefined) {
      rest = Buffer.concat([...this.#pieces, bytes])
      const end = rest.indexOf(NEWLINES)
      this.#pieces = end === -1 ? [rest] : []
      if (end === -1) return
      this.#head = rest.toString('latin1', 0, end)
      const [, length] = /^content-length: *(\d+)/im.exec(this.#head) ?? []
      if (length === undefined && !this.#head.startsWith('HTTP/1.1 204')) {
        this.#waiting?.reject(new Error(`an answer without a length: ${this.#head}`))
      }
      this.#bytes = Number(length ?? 0)
      this.#left = this.#bytes
      this.#discards &&= this.#head.startsWith('HTTP/1.1 200')
      rest = rest.subarray(end + NEWLINES.length)
    }
    this.#left -= rest.length
    if (rest.length > 0 && !this.#discards) this.#pieces.push(rest)
    if (this.#left > 0) return
    const text = Buffer.concat(this.#pieces).toString()
    const answer = {
      status: Number(this.#head.slice(9, 12)),
      head: this.#head,
      text,
      bytes: this.#bytes,
    }
    this.#pieces = []
    this.#left = undefined
    const waiting = this.#waiting
    this.#waiting = undefined
    waiting?.resolve(answer)
  }
}

/** The first value of an element in an answer. */
export function firstText({ text }: Pick<Answer, 'text'>, name: string): string | undefined {
  const [before, after] = [`<${name}>`, `</${name}>`]
  const at = text.indexOf(before)
  return at === -1 ? undefined : text.slice(at + before.length, text.indexOf(after, at))
}
