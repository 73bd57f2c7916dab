/**
 * The baseline of transfers: one libp2p stream (noise, yamux) of 1 MiB messages between two
 * processes.
 */
import { spawn } from 'node:child_process'
import { MIB, rate } from './harness.js'

/**
 * MB/s of one bare stream; the other end is `sink()` of the same bundle, in a process of its own.
 */
export async function bareStream(bytes: number): Promise<number> {
  const code = `(await import(${JSON.stringify(import.meta.filename)})).sink()`
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  let addr = ''
  for await (const piece of child.stdout) {
    addr += piece
    if (addr.includes('\n')) break
  }
  const { bareNode, multiaddr } = await bare()
  const node = await bareNode()
  try {
    const stream = await node.dialProtocol(multiaddr(addr.trim()), '/bare/1')
    const message = Buffer.alloc(MIB, 7)
    const done = new Promise<void>((resolve) => {
      stream.addEventListener('message', () => resolve(), { once: true })
    })
    return await rate(bytes, async () => {
      const size = Buffer.alloc(8)
      size.writeDoubleBE(bytes)
      stream.send(size)
      for (let sent = 0; sent < bytes; sent += message.length) {
        if (!stream.send(message)) await drained(stream)
      }
      await done
    })
  } finally {
    child.kill('SIGKILL')
    await node.stop()
  }
}

/** `onDrain()` waits only once in a stream's life. */
function drained(stream: EventTarget): Promise<void> {
  return new Promise((resolve) => {
    stream.addEventListener('drain', () => resolve(), { once: true })
  })
}

/** The receiving process: counts, and answers one byte at the end. */
export async function sink(): Promise<void> {
  const { bareNode } = await bare()
  const node = await bareNode(['/ip4/127.0.0.1/tcp/0'])
  await node.handle('/bare/1', (stream) => {
    let expected = -1
    let got = 0
    stream.addEventListener('message', (event) => {
      let data = event.data
      if (expected < 0) {
        expected = Buffer.from(data.subarray(0, 8)).readDoubleBE()
        data = data.subarray(8)
      }
      got += data.byteLength
      if (got >= expected) stream.send(new Uint8Array(1))
    })
  })
  process.stdout.write(`${node.getMultiaddrs()[0]}\n`)
}

async function bare() {
  await import('../src/network/workarounds/polyfill.js')
  const { createLibp2p } = await import('libp2p')
  const { tcp } = await import('@libp2p/tcp')
  const { noise } = await import('@chainsafe/libp2p-noise')
  const { yamux } = await import('@chainsafe/libp2p-yamux')
  const { multiaddr } = await import('@multiformats/multiaddr')
  const bareNode = async (listen: string[] = []) => {
    return createLibp2p({
      addresses: { listen },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [
        yamux({ streamOptions: { initialStreamWindowSize: MIB, maxStreamWindowSize: 2 * MIB } }),
      ],
      connectionManager: { inboundConnectionThreshold: 1000 },
    })
  }
  return { bareNode, multiaddr }
}
