/**
 * Reads the server name from the start of a TLS connection, without answering it. OpenSSL is the
 * parser: it gets a copy of the bytes, and whatever it sends is discarded.
 */
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'

/** A ClientHello with post-quantum keys has about 2 KiB. */
const HELLO_BYTES_MAX = 32 * 1024
/** Each piece costs memory beyond its bytes. */
const HELLO_PIECES_MAX = 64

let withoutCertificate: SecureContext | undefined

/**
 * Resolves with the server name (RFC 6066) in lower case, and leaves the socket paused with all its
 * bytes unread. Resolves with undefined if the socket closes first, or if its first bytes are not a
 * ClientHello with a name. The caller must limit the time.
 */
export function readServerName(socket: Socket): Promise<string | undefined> {
  return new Promise((resolve) => {
    let seen: Buffer[] | undefined = []
    let seenBytes = 0
    const copy = new Duplex({ read() {}, write: (_bytes, _encoding, done) => done() })
    const onData = (piece: Buffer) => {
      const pieces = seen?.push(piece) ?? 0
      seenBytes += piece.byteLength
      if (seenBytes > HELLO_BYTES_MAX || pieces > HELLO_PIECES_MAX) finish(undefined)
      else copy.push(piece)
    }
    const giveUp = () => finish(undefined)
    const finish = (name: string | undefined) => {
      if (seen === undefined) return
      socket.pause().off('data', onData).off('close', giveUp)
      if (name !== undefined) socket.unshift(Buffer.concat(seen))
      seen = undefined
      // OpenSSL may still be running the callback that has found the name.
      setImmediate(() => parser.destroy())
      resolve(name?.toLowerCase())
    }
    withoutCertificate ??= createSecureContext()
    const parser = new TLSSocket(copy, {
      isServer: true,
      secureContext: withoutCertificate,
      SNICallback: finish,
    })
    parser.on('error', giveUp).on('close', giveUp)
    socket.on('data', onData).on('close', giveUp)
  })
}
