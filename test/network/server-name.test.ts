/** A relay finds the server name of a TLS connection, and leaves its bytes for the real server. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { type ConnectionOptions, connect as connectTls } from 'node:tls'
import { expect, test } from 'vitest'
import { readServerName } from '../../src/network/relay/server-name.js'
import { parseWebName } from '../../src/parsing/index.js'
import { cleanUp } from '../support/temp.js'

/** Returns the first record that a TLS client sends. */
function clientHello(options: ConnectionOptions): Promise<Buffer> {
  return new Promise((resolve) => {
    const socket = new Duplex({ read() {}, write: (bytes) => resolve(Buffer.from(bytes)) })
    const client = connectTls({ ...options, socket }).on('error', () => {})
    cleanUp(() => void client.destroy())
  })
}

async function connection() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const caller = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const [accepted] = (await once(server, 'connection')) as [Socket]
  server.close()
  cleanUp(() => void [caller.destroy(), accepted.destroy()])
  return { caller, accepted }
}

test.each(['TLSv1.2', 'TLSv1.3'] as const)('%s: a hello in two packets', async (maxVersion) => {
  const hello = await clientHello({ servername: 'Drive.Example.org', maxVersion })
  const { caller, accepted } = await connection()
  const name = readServerName(accepted)
  caller.write(hello.subarray(0, 100))
  await once(accepted, 'data')
  caller.write(hello.subarray(100))
  expect(await name).toBe('drive.example.org')
  caller.end('later bytes')
  expect(await buffer(accepted)).toEqual(Buffer.concat([hello, Buffer.from('later bytes')]))
  expect(caller.bytesRead).toBe(0)
})

test('a connection without a name, without TLS or without bytes has no name', async () => {
  for (const bytes of [await clientHello({}), 'GET / HTTP/1.1\r\n\r\n', undefined]) {
    const { caller, accepted } = await connection()
    if (bytes === undefined) caller.end()
    else caller.write(bytes)
    expect(await readServerName(accepted)).toBeUndefined()
  }
})

test('a web name is what a browser would send', () => {
  for (const text of ['Drive.Example.org', 'drive.example.org.', 'https://drive.example.org/'])
    expect(parseWebName(text)).toBe('drive.example.org')
  expect(parseWebName('bücher.example')).toBe('xn--bcher-kva.example')
  const invalid = ['', 'nas', '192.0.2.1', '*.example.org', 'a.example:8443', 'a.example/drive']
  for (const text of [...invalid, 'http://a.example', 'a_b.example'])
    expect(parseWebName(text), text).toBeUndefined()
})

test('a hello in very many packets is not buffered', async () => {
  const hello = await clientHello({ servername: 'drive.example.org' })
  const { caller, accepted } = await connection()
  const name = readServerName(accepted)
  for (let at = 0; at < 65; at++) {
    caller.write(hello.subarray(at, at + 1))
    await once(accepted, 'data')
  }
  expect(await name).toBeUndefined()
})
