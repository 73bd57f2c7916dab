/**
 * A dedicated port for S3 clients. It uses the API's certificate, but has its own list of machines
 * that may connect without TLS.
 */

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
  /** The port to listen on, or 0 to pick a free one. */
  port: number
}

/** An HTTP server that treats every request as an S3 request. */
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

  /** Replaces the TLS certificate. See {@link ApiListener.setCertificate}. */
  setCertificate(context: SecureContextOptions): void {
    this.#listener.setCertificate(context)
  }

  /** The URL of the S3 endpoint. After `start`, it contains the port that was actually bound. */
  get url(): string {
    return urlOf(this.#host, this.#port)
  }

  /**
   * Starts listening.
   * @throws FAILED_PRECONDITION if the address is already in use
   */
  async start(): Promise<void> {
    this.#port = await this.#listener.listen(this.#host, this.#port)
  }

  /** Stops listening, and gives open connections up to `graceMs` milliseconds to finish. */
  stop(graceMs: number): Promise<void> {
    return this.#listener.close(graceMs)
  }
}
