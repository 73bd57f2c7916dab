/**
 * A Noise encrypter that frees the buffers of large transfers immediately. Every byte passes
 * through a new buffer both before and after the cipher, and V8 would otherwise start a full
 * garbage collection for every 30 MiB of such buffers. See docs/internals/modules.md#buffers.
 */
import type { Socket } from 'node:net'
import { noise } from '@chainsafe/libp2p-noise'
import { Uint8ArrayList } from 'uint8arraylist'
import { copyOf, doneWith, handOver, isHandedOver } from '../../base/index.js'
import { internalsOf, socketOf } from './internals.js'

/** The Noise library decrypts packets smaller than this in place. */
const IN_PLACE_BYTES = 1200

/** The private method of the Noise library's connection that is replaced here. */
interface DecryptingStream {
  decrypt(packet: Uint8ArrayList): Uint8Array | Uint8ArrayList
}

/**
 * Returns the connection encrypter that this program uses. Ownership of decrypted buffers passes to
 * the reader; see `doneWith`.
 */
export function nodeNoise(): ReturnType<typeof noise> {
  const create = noise()
  return (components) => {
    const encrypter = create(components)
    for (const name of ['secureInbound', 'secureOutbound'] as const) {
      const secure = encrypter[name].bind(encrypter)
      encrypter[name] = async (connection, options) => {
        const secured = await secure(connection, options)
        // Skip relayed connections, because their buffers also contain bytes of other streams.
        const socket = socketOf(connection)
        if (socket !== undefined) {
          freeSent(socket)
          freeReceived(socket, internalsOf(secured.connection, 'Noise', { decrypt: 'function' }))
        }
        return secured
      }
    }
    return encrypter
  }
}

/**
 * Frees each buffer once the socket has written it. This is safe because, after the handshake, the
 * socket only gets fresh buffers from the cipher.
 */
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
