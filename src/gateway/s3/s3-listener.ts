/** A port for S3 programs only. It has the certificate of the API, and its own list of machines that need no TLS. */

import type { ServerResponse } from 'node:http'
import type { SecureContextOptions } from 'node:tls'
import type { AccessControl } from '../access/access-control.js'
import type { Connections } from '../access/connections.js'
import type { CallRunner } from '../api/call-runner.js'
import { ApiListener, type ApiListenerInit, urlOf } from '../http/listener.js'
import type { Senders } from '../http/senders.js'
import { HttpServer, type HttpServerInit } from '../routes/http-server.js'
import type { S3Api } from './s3-api.js'

export interface S3ListenerComponents {
  access: AccessControl
  runner: CallRunner
  senders: Senders
  connections: Connections
  s3: S3Api
}

export interface S3ListenerInit extends ApiListenerInit, HttpServerInit {
  host: string
  /** 0 takes a free port. */
  port: number
}

export class S3Listener {
  readonly #listener: ApiListener
  readonly #host: string
  #port: number

  constructor({ s3, ...components }: S3ListenerComponents, init: S3ListenerInit) {
    this.#host = init.host
    this.#port = init.port
    const http = new HttpServer(
      {
        ...components,
        routes: { find: (call) => s3.routeOf(call) },
      },
      init,
    )
    this.#listener = new ApiListener(
      {
        connection: (socket) => components.connections.add(socket),
        request: (request, response) => http.handle(request, response),
        checkContinue: (request, response) =>
          http.handle(request, response, () => (response as ServerResponse).writeContinue()),
        calls: (socket) => socket.destroy(),
      },
      init,
    )
  }

  /** See {@link ApiListener.setCertificate}. */
  setCertificate(context: SecureContextOptions): void {
    this.#listener.setCertificate(context)
  }

  get url(): string {
    return urlOf(this.#host, this.#port)
  }

  /** @throws FAILED_PRECONDITION when the address is in use */
  async start(): Promise<void> {
    this.#port = await this.#listener.listen(this.#host, this.#port)
  }

  stop(graceMs: number): Promise<void> {
    return this.#listener.close(graceMs)
  }
}
