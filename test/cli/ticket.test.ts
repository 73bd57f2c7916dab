import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseTarget } from '../../src/cli/api/target.js'
import { formatTicket, parseTicket, usefulAddrs } from '../../src/cli/api/ticket-codec.js'
import { nameOfTarget, refuseOverwrite } from '../../src/cli/local/get-place.js'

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
