/** The patch of `@libp2p/utils` in `patches/`. */
import { lpStream, streamPair } from '@libp2p/utils'
import { expect, test } from 'vitest'

/** Reads a message of one byte, in a format whose length takes so many bytes. */
async function read(lengthBytes: number, limits: { maxLengthLength?: number } = {}) {
  const [near, far] = await streamPair()
  let decodedBytes = 0
  const lengthDecoder = ({ byteLength }: { byteLength: number }) => {
    decodedBytes = byteLength
    if (byteLength < lengthBytes) throw new RangeError('incomplete')
    return 1
  }
  const reading = lpStream(far, { ...limits, lengthDecoder }).read()
  near.send(new Uint8Array(lengthBytes + 1))
  const outcome = await reading.then(
    () => 'read',
    (error: Error) => error.name,
  )
  return { outcome, decodedBytes }
}

test.for([
  [2, { maxLengthLength: 2 }],
  [8, {}],
] as const)('lpStream: reads at most %i bytes of a length prefix', async ([max, limits]) => {
  expect(await read(max, limits)).toEqual({ outcome: 'read', decodedBytes: max })
  expect(await read(max + 1, limits)).toEqual({
    outcome: 'InvalidDataLengthLengthError',
    decodedBytes: max,
  })
})
