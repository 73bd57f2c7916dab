// @module-tag slow
/** How a relay assigns a server name to machines, and forwards the bytes of browsers. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { Duplex } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import { expect, test } from 'vitest'
import type { StreamSocket } from '../../src/network/frames/stream-socket.js'
import { HouseholdStore } from '../../src/network/index.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { cleanUp, eventually } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'
import { startHost } from './host-support.js'

const NAME = 'drive.example.org'

async function household(bytesPerSecond = 0) {
  const port = await freePort()
  const relay = await startHost({ relayWebListen: { host: '127.0.0.1', port } })
  const store = new HouseholdStore(join(relay.dir, 'relay'))
  const expiresAtMs = Number.MAX_SAFE_INTEGER
  const { id, secret } = await store.invite({ name: 'anna', bytesPerSecond, expiresAtMs })
  await store.allowWebName(id, NAME)
  const [addr, peerId] = relay.addr.split('/p2p/') as [string, string]
  const hello = await new Promise<Buffer>((resolve) => {
    const socket = new Duplex({ read() {}, write: (bytes) => resolve(Buffer.from(bytes)) })
    connectTls({ servername: NAME, socket }).on('error', () => {})
  })
  return {
    /** Starts a machine that claims the name, and sends `response` to each browser, if it has one. */
    async machine(response?: Uint8Array | string) {
      const { host } = await startHost({ listen: [], membersOnly: true })
      await host.relays.use([{ addr, peerId, householdId: id, secret, credential: secret }])
      const served: Duplex[] = []
      const accept = (socket: Duplex) => {
        served.push(socket)
        if (response === undefined) return
        socket.resume().write(response)
        ;(socket as StreamSocket).destroySoon()
      }
      await host.web.use({ name: NAME, accept, onClaimed() {} })
      await eventually('a verdict', () => host.web.relays.length > 0 || host.web.refusal)
      return { web: host.web, served }
    },
    browser() {
      const socket = connect(port, '127.0.0.1')
      cleanUp(() => void socket.destroy())
      socket.write(hello)
      return socket
    },
  }
}

test("a second machine can't take the name away, and gets it when the first lets go", async () => {
  const { machine, browser } = await household()
  const [first, second] = [await machine('first'), await machine('second')]
  expect(second.web.refusal?.message).toContain('on to another machine')
  expect(`${await buffer(browser())}`).toBe('first')
  await first.web.use(undefined)
  await second.web.settled({})
  expect(`${await buffer(browser())}`).toBe('second')
})

test('a browser that sends after the machine has closed still gets the whole response', async () => {
  // The limit keeps most of the response waiting at the relay.
  const { machine, browser } = await household(256 * KIB)
  const response = Buffer.from(randomBytes(0.75 * MIB, 1))
  const { served } = await machine(response)
  const socket = browser()
  const received = buffer(socket)
  await eventually('the machine has closed', () => served[0]?.destroyed)
  const sending = setInterval(() => socket.writable && socket.write('more'), 100)
  await once(socket, 'close').finally(() => clearInterval(sending))
  expect((await received).equals(response)).toBe(true)
})

test("a machine closes its browsers' connections itself, and doesn't trust the relay to", async () => {
  const { machine, browser } = await household()
  const { web, served } = await machine()
  browser().on('error', () => {})
  const socket = await eventually('the browser has arrived', () => served[0])
  await web.use(undefined)
  expect(socket.destroyed).toBe(true)
})
