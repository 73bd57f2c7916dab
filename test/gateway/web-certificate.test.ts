/** When the certificate of a web address is ordered. The order itself is tested against Pebble. */
import { generateKeyPairSync, X509Certificate } from 'node:crypto'
import { beforeEach, expect, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS, systemClock, systemTimers } from '../../src/base/index.js'
import { newAuthority } from '../../src/gateway/tls/certificates.js'
import { WebCertificate } from '../../src/gateway/tls/web-certificate.js'
import { createNodeCertificate } from '../../src/gateway/tls/x509.js'
import { silentLog } from '../../src/observability/index.js'
import { cleanUp } from '../support/temp.js'

const orderCertificate = vi.hoisted(() => vi.fn())
vi.mock('../../src/gateway/tls/acme.js', () => ({ orderCertificate }))

const SITE = { name: 'drive.example.org', acmeUrl: 'https://ca.example/dir' }

beforeEach(() => {
  orderCertificate.mockReset().mockImplementation(async ({ name }: typeof SITE) => {
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
    const subject = {
      hosts: [name],
      fromMs: Date.now() - HOUR_MS,
      untilMs: Date.now() + 90 * DAY_MS,
    }
    const der = createNodeCertificate(publicKey, await newAuthority([name], Date.now()), subject)
    const key = privateKey.export({ type: 'pkcs8', format: 'pem' })
    return { cert: new X509Certificate(der).toString(), key }
  })
})

function machine() {
  const state = {
    stored: new Map<string, Uint8Array>(),
    isFull: false,
    isReachable: true,
    aheadMs: 0,
  }
  const table = {
    get: async (key: string) => state.stored.get(key),
    async put(key: string, value: Uint8Array) {
      if (state.isFull) throw new Error('the disk is full')
      state.stored.set(key, value)
    },
  }
  const clock = { ...systemClock, now: () => Date.now() + state.aheadMs }
  const parts = { table, clock, timers: systemTimers, log: silentLog }
  async function start(site = SITE) {
    const certificate = new WebCertificate({ ...parts, isReachable: () => state.isReachable }, site)
    cleanUp(() => certificate.stop())
    await certificate.start()
    await certificate.retry({})
    return certificate
  }
  return Object.assign(state, { start })
}

test('a stored certificate is used, unless it is corrupt, due, or for another name or authority', async () => {
  const home = machine()
  const ordersAt = async (site = SITE) => {
    orderCertificate.mockClear()
    await home.start(site)
    return orderCertificate.mock.calls.length
  }
  expect([await ordersAt(), await ordersAt()]).toEqual([1, 0])
  home.aheadMs = 59 * DAY_MS
  expect(await ordersAt()).toBe(0)
  home.aheadMs = 61 * DAY_MS
  expect(await ordersAt()).toBe(1)
  home.aheadMs = 0
  for (const key of home.stored.keys()) home.stored.set(key, Buffer.from('corrupt'))
  expect(await ordersAt()).toBe(1)
  expect(await ordersAt({ ...SITE, name: 'other.example.org' })).toBe(1)
  expect(await ordersAt({ name: 'other.example.org', acmeUrl: 'https://other.example/' })).toBe(1)
})

test('a clock that is years ahead causes one order, and not a loop', async () => {
  const home = Object.assign(machine(), { aheadMs: 3650 * DAY_MS })
  await (await home.start()).retry({})
  expect(orderCertificate).toHaveBeenCalledTimes(1)
})

test('nothing is ordered without a route, and a flapping route repeats no failed order', async () => {
  const home = Object.assign(machine(), { isReachable: false })
  const certificate = await home.start()
  expect(orderCertificate).not.toHaveBeenCalled()
  orderCertificate.mockRejectedValue(new Error('no such name'))
  home.isReachable = true
  certificate.onReachable()
  await vi.waitUntil(() => certificate.failure)
  certificate.onReachable()
  await certificate.stop()
  expect(orderCertificate).toHaveBeenCalledTimes(1)
})

test('a certificate is used although the disk is full, and is saved later', async () => {
  const home = Object.assign(machine(), { isFull: true })
  const certificate = await home.start()
  expect(certificate.expiresAtMs).toBeGreaterThan(Date.now())
  home.isFull = false
  await certificate.retry({})
  await home.start()
  expect(orderCertificate).toHaveBeenCalledTimes(1)
})
