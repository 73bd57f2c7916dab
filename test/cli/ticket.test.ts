import fc from 'fast-check'
import { base58btc } from 'multiformats/bases/base58'
import { expect, test } from 'vitest'
import { canonicalCid, parseAnyTarget, parseTarget } from '../../src/cli/api/target.js'
import { formatTicket, parseTicket, usefulAddrs } from '../../src/cli/api/ticket-codec.js'
import { nameOfTarget, refuseOverwrite } from '../../src/cli/local/get-place.js'
import { sha256 } from '../../src/content/index.js'
import { TicketMessage } from '../../src/wire/ticket/ticket.js'

const cid = 'zaXvQRbz4Ws7cfcRu8eZnvGgqZWFLyk19WcuKMY1d9qjWVR5g'
const peerId = '12D3KooWLnyrRUws4ncecfWYeb4Z8DaKvik4WKqdiANVJZbopRkk'
const publisher = { peerId, addrs: ['/ip4/192.168.1.10/tcp/4101'] }
const ticket = { cid, name: 'photo.jpg', publisher }

test('ticket: is a single short word that later versions must still be able to read', () => {
  const text = formatTicket(ticket)
  expect(text).toMatch(/^dps1[A-Za-z0-9]{1,150}$/)
  expect(text).toMatchInlineSnapshot(
    `"dps1atXYZaUAbWNB7N8zvYxLmvbbaJQQaLYKpmHVYG8ykVKxKL6qExX3C9mcAJecpqUMTmyk8gQVh5sU3Yp2jLSxPezqeVJ2AK9McDaC2VicMpmPcfTqsNtQ3VELSe1htdAuSPcoa51qh3fW"`,
  )
  expect(parseTicket(text)).toEqual(ticket)
  expect(parseTicket(`${text.slice(0, 72)}\n  ${text.slice(72)} `)).toEqual(ticket)
})

test('ticket: a truncated or mistyped ticket is rejected', () => {
  const text = formatTicket(ticket)
  for (let at = 4; at < text.length; at++) {
    const mistyped = text.slice(0, at) + (text[at] === 'x' ? 'y' : 'x') + text.slice(at + 1)
    for (const wrong of [text.slice(0, at), mistyped])
      expect(() => parseTicket(wrong)).toThrow('the ticket is incomplete or mistyped')
  }
  fc.assert(
    fc.property(
      fc.string(),
      (rest) => void expect(() => parseTicket(`dps1${rest}`)).toThrow('mistyped'),
    ),
  )
})

test('ticket: contains the addresses that another machine can reach, best first', () => {
  const tcp = (ip: string) => `/ip${ip.includes(':') ? 6 : 4}/${ip}/tcp/4101`
  const bridges = [17, 18, 19, 20, 21].map((at) => `172.${at}.0.1`)
  const ips = ['127.0.0.1', '::1', 'fe80::1', ...bridges, 'fd00::5', '192.168.1.5']
  expect(usefulAddrs(ips.map((ip) => `${tcp(ip)}/p2p/${peerId}`))).toEqual(
    ['192.168.1.5', 'fd00::5', '172.17.0.1', '172.18.0.1'].map(tcp),
  )
  expect(usefulAddrs([tcp('127.0.0.1')])).toEqual([tcp('127.0.0.1')])
})

const holderOf = (n: number, ...addrs: string[]) => ({
  peerId: peerId.slice(0, -1) + n,
  addrs: addrs.length > 0 ? addrs : [`/ip4/10.0.0.${n}/tcp/4101`],
})

test('ticket: names holders, and stays short whatever addresses they report', () => {
  const dialled = '/ip6/2001:db8::1/tcp/4101'
  const many = [1, 2, 3, 4, 5].map((n) => `/ip4/10.0.1.${n}/tcp/4101`)
  const holders = [
    holderOf(1, dialled, ...many),
    holderOf(2, `/dns4/${'x'.repeat(5000)}/tcp/1`),
    holderOf(3, '/unix/socket'),
    ...[4, 5, 6, 7, 8].map((n) => holderOf(n)),
  ]
  const text = formatTicket({ ...ticket, holders })
  expect(text.length).toBeLessThan(480)
  expect(parseTicket(text)).toEqual({
    ...ticket,
    holders: [holderOf(1, dialled, many[0]!), holderOf(4), holderOf(5)],
  })
  // Holders never push a ticket over the length that every version accepts.
  const long = { ...ticket, name: 'x'.repeat(2850) }
  expect(parseTicket(formatTicket({ ...long, holders }))).toEqual(long)
})

test('ticket: a reader dials a bounded number of holders, and skips the unusable ones', () => {
  const text = formatTicket({ ...ticket, holders: [holderOf(1), holderOf(2)] })
  const wire = TicketMessage.decode(base58btc.baseDecode(text.slice(4)).subarray(0, -4))
  const [first, fifth] = wire.holders as [(typeof wire.holders)[0], (typeof wire.holders)[0]]
  const crowded = { ...first, addrs: Array(20).fill(first.addrs[0]) }
  const holders = [{ ...first, peerId: Uint8Array.of(255) }, wire, crowded, first, fifth]
  const message = TicketMessage.encode({ ...wire, holders })
  const bytes = Buffer.concat([message, sha256(message).subarray(0, 4)])
  expect(parseTicket(`dps1${base58btc.baseEncode(bytes)}`).holders).toEqual([
    holderOf(1, ...Array(4).fill(holderOf(1).addrs[0])),
  ])
})

test.for([
  '',
  '..',
  '../up.txt',
  '/etc/passwd',
  'a/b',
  'a\\b',
  '.profile',
  '-rf',
  'a\nb',
  'photo\u202egpj.exe',
  'x'.repeat(256),
])('ticket: the name %j is replaced by the CID', async (name) => {
  expect(nameOfTarget(await parseTarget(formatTicket({ ...ticket, name })))).toBe(cid)
})

test.for(['"%s"', '“%s”.', 'ticket %s', 'dps-node get %s\r\n', '<%s>', '`%s`'])(
  'ticket: it may be pasted as %j',
  async (form) => {
    const pasted = form.replace('%s', formatTicket(ticket))
    expect(await parseTarget(pasted)).toMatchObject({ ref: cid, publisher })
  },
)

test.skipIf(process.platform === 'win32')('get: --force never replaces a device', async () => {
  await expect(refuseOverwrite('/dev/null', true)).rejects.toThrow('is a device or a pipe')
})

test('ticket: a plain name is used, and names may follow it', async () => {
  const text = formatTicket({ ...ticket, name: 'Süß (1).jpg' })
  expect(nameOfTarget(await parseTarget(text))).toBe('Süß (1).jpg')
  expect(nameOfTarget(await parseTarget(`${text}/a/.profile`))).toBe(cid)
  expect(await parseTarget(`${text}/a/b`)).toMatchObject({ ref: `${cid}/a/b`, publisher })
})

test('ticket: a named ticket has no CID, and commands that need one refuse it', async () => {
  const text = formatTicket({ ...ticket, label: 'blog' })
  expect(parseTicket(text)).toEqual({ ...ticket, cid: '', label: 'blog' })
  expect(await parseAnyTarget(`${text}/a`)).toMatchObject({ label: 'blog', names: ['a'] })
  for (const parse of [parseTarget, canonicalCid])
    await expect(parse(text)).rejects.toThrow('this ticket follows the name "blog"')
})

test("ticket: a name's secret travels in its label, where readers of 0.5.0 use it too", async () => {
  const name = { label: 'blog', secret: 'c2VjcmV0' }
  const text = formatTicket({ ...ticket, ...name })
  expect(text).toBe(formatTicket({ ...ticket, label: 'blog:c2VjcmV0' }))
  expect(await parseAnyTarget(text)).toMatchObject(name)
})

test("ticket: a name's versions are saved under its label if the ticket's name is unusable", () => {
  const version = { cid, ref: cid, names: [], ticketName: '.git' }
  expect(nameOfTarget({ ...version, versionOf: 'blog' })).toBe('blog')
  expect(nameOfTarget({ ...version, versionOf: '../blog' })).toBe(cid)
})
