/** The certificate of a node follows the addresses, the name and the clock of its machine. */
import { X509Certificate } from 'node:crypto'
import { expect, test } from 'vitest'
import { DAY_MS, MINUTE_MS } from '../../src/base/index.js'
import { Certificates } from '../../src/gateway/tls/certificates.js'
import type { CertificateAuthority } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'
import { eventually } from '../support/temp.js'

const RIGHT_MS = Date.UTC(2027, 0, 1)

/** What a node keeps across restarts. */
class Disk {
  authority: CertificateAuthority | undefined
  stored: Uint8Array | undefined
  isFull = false
  get = async () => this.stored
  put = async (_key: string, value: Uint8Array) => {
    if (this.isFull) throw new Error('no space left on device')
    this.stored = value
  }
}

/** @param others the addresses that the machine doesn't offer to others */
async function start(nowMs: number, disk = new Disk(), others: string[] = []) {
  const time = new ManualTime()
  const facts = { nowMs, unconfirmedMs: 0, name: 'nas', address: '10.0.0.1', others }
  const signed: X509Certificate[] = []
  const now = () => facts.nowMs
  const offered = () => [facts.address]
  const addresses = () => [facts.address, ...facts.others]
  const certificates = new Certificates(
    {
      authorities: {
        open: async (create) => (disk.authority ??= await create([])),
        onChange: () => () => {},
      },
      table: disk,
      clock: { ...time.clock, now, confirmedNow: () => now() - facts.unconfirmedMs },
      machine: { now, hostname: () => facts.name, addresses, offered },
      timers: time.timers as never,
      log: silentLog,
    },
    {
      files: undefined,
      name: () => '',
      hosts: [],
      domains: ['s3.example.org'],
      onChange: ({ cert }) => void signed.push(new X509Certificate(cert as string)),
    },
  )
  const rests = () => eventually('it rests', () => time.pending > 0, { everyMs: 1 })
  certificates.start()
  await rests()
  /** Returns the certificate of half a minute later. */
  const after = async (changes: Partial<typeof facts>) => {
    Object.assign(facts, changes)
    time.goTo(time.nowMs + MINUTE_MS / 2)
    await rests()
    return signed.at(-1)!
  }
  return { certificates, signed, after }
}

function isValidAt({ validFrom, validTo }: X509Certificate, timeMs: number): boolean {
  return Date.parse(validFrom) <= timeMs && timeMs <= Date.parse(validTo)
}

test('certificates: cover S3 virtual hosts', async () => {
  const { signed } = await start(RIGHT_MS)
  const isCovered = (host: string) => signed[0]!.checkHost(host) !== undefined
  expect(['s3.example.org', 'photos.s3.example.org', 'www.example.org'].map(isCovered)).toEqual([
    true,
    true,
    false,
  ])
})

test('certificates: only a new address or name triggers a new certificate', async () => {
  const { certificates, signed, after } = await start(RIGHT_MS)
  await after({ nowMs: RIGHT_MS + DAY_MS })
  expect(signed).toHaveLength(1)
  expect((await after({ address: '192.168.1.5' })).checkIP('192.168.1.5')).toBeDefined()
  expect(certificates.address(4180).url).toBe('https://192.168.1.5:4180')
  expect((await after({ name: 'attic' })).checkHost('attic.local')).toBeDefined()
})

test('certificates: while a clock jump is unconfirmed, the certificate is valid both before and after it', async () => {
  const { after } = await start(RIGHT_MS)
  const nowMs = RIGHT_MS + 400 * DAY_MS
  const certificate = await after({ nowMs, unconfirmedMs: 400 * DAY_MS })
  expect([isValidAt(certificate, RIGHT_MS), isValidAt(certificate, nowMs)]).toEqual([true, true])
})

test.each([1_000, RIGHT_MS + 400 * DAY_MS])(
  "certificates: after a first start at time %d, the CA and the node's certificate are valid",
  async (nowMs) => {
    const { certificates, after } = await start(nowMs)
    expect(isValidAt(await after({ nowMs: RIGHT_MS }), RIGHT_MS)).toBe(true)
    expect(isValidAt(new X509Certificate(certificates.authority!.pem), RIGHT_MS)).toBe(true)
  },
)

/** The fingerprint of the certificate with which a node starts. */
async function startsWith(...args: Parameters<typeof start>): Promise<string> {
  return (await start(...args)).signed[0]!.fingerprint256
}

test('certificates: are kept across restarts until they near expiry or the CA is replaced', async () => {
  const disk = new Disk()
  const first = await startsWith(RIGHT_MS, disk)
  expect(await startsWith(RIGHT_MS + 70 * DAY_MS, disk)).toBe(first)
  const renewed = await startsWith(RIGHT_MS + 80 * DAY_MS, disk)
  expect(renewed).not.toBe(first)
  expect(await startsWith(RIGHT_MS + 80 * DAY_MS, disk)).toBe(renewed)
  disk.authority = undefined
  expect(await startsWith(RIGHT_MS + 80 * DAY_MS, disk)).not.toBe(renewed)
})

test('certificates: one dated by a wrong clock is replaced after a restart', async () => {
  const disk = new Disk()
  await start(RIGHT_MS + 400 * DAY_MS, disk)
  expect(isValidAt((await start(RIGHT_MS, disk)).signed[0]!, RIGHT_MS)).toBe(true)
})

test('certificates: temporary addresses and transient interfaces do not trigger a new one', async () => {
  const disk = new Disk()
  const first = await startsWith(RIGHT_MS, disk, ['fd00::1', 'fd00::aaaa'])
  const { signed, after } = await start(RIGHT_MS, disk)
  await after({ others: ['fd00::1', 'fd00::bbbb', '172.18.0.1'] })
  await after({ address: '169.254.3.4' })
  expect(signed.map(({ fingerprint256 }) => fingerprint256)).toEqual([first])
  await after({ address: '192.168.1.5', others: [] })
  await after({ address: '10.0.0.1', others: ['fd00::1'] })
  expect(signed).toHaveLength(2)
  expect((await after({ others: ['fd77::1'] })).checkIP('fd77::1')).toBeDefined()
})

test('certificates: a corrupt one is replaced', async () => {
  const disk = new Disk()
  const first = await startsWith(RIGHT_MS, disk)
  const text = Buffer.from(disk.stored!).toString()
  const record = JSON.parse(text)
  const other = new Disk()
  await start(RIGHT_MS, other)
  const { key } = JSON.parse(Buffer.from(other.stored!).toString())
  for (const corrupt of [
    text.slice(0, 500),
    'null',
    JSON.stringify({ ...record, key }),
    JSON.stringify({ ...record, cert: record.cert.slice(0, -100) }),
    JSON.stringify({ ...record, hosts: [...record.hosts, '10.9.9.9'] }),
  ]) {
    disk.stored = Buffer.from(corrupt)
    expect(await startsWith(RIGHT_MS, disk)).not.toBe(first)
  }
})

test('certificates: on a full disk, a new one is used immediately and stored later', async () => {
  const disk = Object.assign(new Disk(), { isFull: true })
  const { signed, after } = await start(RIGHT_MS, disk)
  disk.isFull = false
  await after({})
  expect(signed.map((each) => each.fingerprint256)).toEqual([await startsWith(RIGHT_MS, disk)])
})
