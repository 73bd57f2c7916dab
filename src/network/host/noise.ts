/**
 * Noise that frees the buffers of large transfers at once. Each byte is in a new buffer before and after the cipher, and
 * V8 would begin a full garbage collection for every 30 MiB of them. See docs/decisions/0142.
 */
import { Socket } from 'node:net'
import { noise } from '@chainsafe/libp2p-noise'
import type { MessageStream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { copyOf, doneWith, handOver, isHandedOver } from '../../base/index.js'

/** The library decrypts smaller packets in place. */
const IN_PLACE_BYTES = 1200

/** A member of the library's connection that its interface doesn't show. */
interface DecryptingStream extends MessageStream {
  decrypt(packet: Uint8ArrayList): Uint8Array | Uint8ArrayList
}

/** The encryption of this program. Its plaintext is handed over: see `doneWith`. */
export function nodeNoise(): ReturnType<typeof noise> {
  const create = noise()
  return (components) => {
    const encrypter = create(components)
    for (const name of ['secureInbound', 'secureOutbound'] as const) {
      const secure = encrypter[name].bind(encrypter)
      encrypter[name] = async (connection, options) => {
        const secured = await secure(connection, options)
        // The buffers of a relayed connection also have the bytes of other streams.
        if ('socket' in connection && connection.socket instanceof Socket) {
          freeSent(connection.socket)
          freeReceived(connection.socket, secured.connection as DecryptingStream)
        }
        return secured
      }
    }
    return encrypter
  }
}

/** After the handshake, the socket gets only new buffers from the cipher. */
function freeSent(socket: Socket): void {
  const write = socket.write.bind(socket)
  socket.write = (bytes: Uint8Array) => {
    handOver(bytes)
    return isHandedOver(bytes) ? write(bytes, (error) => error || doneWith(bytes)) : write(bytes)
  }
}

function freeReceived(socket: Socket, stream: DecryptingStream): void {
  const decrypt = stream.decrypt.bind(stream)
  socket.prependListener('data', handOver)
  stream.decrypt = (packet) => {
    const pieces = [...packet]
    const isCopied = packet.length < IN_PLACE_BYTES && pieces.some(isHandedOver)
    const plaintext = decrypt(isCopied ? new Uint8ArrayList(copyOf(packet.subarray())) : packet)
    for (const piece of pieces) doneWith(piece)
    if (plaintext instanceof Uint8Array) handOver(plaintext)
    else for (const piece of plaintext) handOver(piece)
    return plaintext
  }
}
