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

async function start(nowMs: number) {
  const time = new ManualTime()
  const facts = { nowMs, unconfirmedMs: 0, name: 'nas', address: '10.0.0.1' }
  const signed: X509Certificate[] = []
  let authority: CertificateAuthority | undefined
  const now = () => facts.nowMs
  const addresses = () => [facts.address]
  const certificates = new Certificates(
    {
      authorities: {
        open: async (create) => (authority ??= await create([])),
        onChange: () => () => {},
      },
      clock: { ...time.clock, now, confirmedNow: () => now() - facts.unconfirmedMs },
      machine: { now, hostname: () => facts.name, addresses, offered: addresses },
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

test('certificates: they cover the virtual hosts of S3', async () => {
  const { signed } = await start(RIGHT_MS)
  const isCovered = (host: string) => signed[0]!.checkHost(host) !== undefined
  expect(['s3.example.org', 'photos.s3.example.org', 'www.example.org'].map(isCovered)).toEqual([
    true,
    true,
    false,
  ])
})

test('certificates: a new address or name gets a new one, and nothing else does', async () => {
  const { certificates, signed, after } = await start(RIGHT_MS)
  await after({ nowMs: RIGHT_MS + DAY_MS })
  expect(signed).toHaveLength(1)
  expect((await after({ address: '192.168.1.5' })).checkIP('192.168.1.5')).toBeDefined()
  expect(certificates.address(4180).url).toBe('https://192.168.1.5:4180')
  expect((await after({ name: 'attic' })).checkHost('attic.local')).toBeDefined()
})

test('certificates: while a jump is in doubt, one is valid before and after it', async () => {
  const { after } = await start(RIGHT_MS)
  const nowMs = RIGHT_MS + 400 * DAY_MS
  const certificate = await after({ nowMs, unconfirmedMs: 400 * DAY_MS })
  expect([isValidAt(certificate, RIGHT_MS), isValidAt(certificate, nowMs)]).toEqual([true, true])
})

test.each([1_000, RIGHT_MS + 400 * DAY_MS])(
  'certificates: after a first start at the time %d, the authority is valid and the node gets a valid one',
  async (nowMs) => {
    const { certificates, after } = await start(nowMs)
    expect(isValidAt(await after({ nowMs: RIGHT_MS }), RIGHT_MS)).toBe(true)
    expect(isValidAt(new X509Certificate(certificates.authority!.pem), RIGHT_MS)).toBe(true)
  },
)
