/** A bucket whose provider misbehaves: a proxy before a second dps-node. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { startPeer } from '../support/nodes.js'
import { cleanUp } from '../support/temp.js'
import { bucketAt, type Place } from './home.js'

export interface StoreRequest {
  /** `LIST` for listings. */
  method: string
  /** Below the location of the vault. */
  name: string
  /** Of the object, as it was put. */
  sizeBytes: number
  query: URLSearchParams
}

export type Answer = readonly [status: number, body: string]

export function s3Error(status: number, code: string, message: string): Answer {
  return [status, `<Error><Code>${code}</Code><Message>${message}</Message></Error>`]
}

export class Provider {
  readonly place: Place
  /** Answers in place of the store. */
  answer: (request: StoreRequest) => Answer | false = () => false
  /** Objects that listings leave out. */
  omits: (name: string) => boolean = () => false
  /** The requests that have reached the store. */
  readonly passed: StoreRequest[] = []
  readonly #store: string

  private constructor(place: Place) {
    this.place = place
    this.#store = place.env.AWS_ENDPOINT_URL!
  }

  static async start(): Promise<Provider> {
    const provider = new Provider(await bucketAt(await startPeer('provider')))
    const server = createServer((...call) => provider.#serve(...call)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    cleanUp(() => server.close().closeAllConnections())
    provider.place.env.AWS_ENDPOINT_URL = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    return provider
  }

  behave(): void {
    this.answer = () => false
    this.omits = () => false
  }

  #serve(from: IncomingMessage, to: ServerResponse): void {
    const url = new URL(from.url!, this.#store)
    const name = url.pathname.split('/').slice(3).join('/')
    const put = this.passed.find((each) => each.name === name && each.method === 'PUT')
    const seen = {
      method: url.searchParams.has('prefix') ? 'LIST' : from.method!,
      name,
      sizeBytes: put?.sizeBytes ?? Number(from.headers['content-length'] ?? 0),
      query: url.searchParams,
    }
    const answer = this.answer(seen)
    if (answer) {
      from.resume().on('end', () => to.writeHead(answer[0]).end(answer[1]))
      return
    }
    this.passed.push(seen)
    const onward = request(url, { method: from.method, headers: from.headers }, async (sent) => {
      if (seen.method !== 'LIST') return sent.pipe(to.writeHead(sent.statusCode!, sent.headers))
      const entries = /<Version>.*?<Key>home\/(.*?)<\/Key>.*?<\/Version>/g
      const listing = await text(sent).catch(() => '')
      return to
        .writeHead(sent.statusCode!)
        .end(listing.replace(entries, (entry, key) => (this.omits(key) ? '' : entry)))
    })
    from.pipe(onward.on('error', () => to.destroy()))
  }
}
