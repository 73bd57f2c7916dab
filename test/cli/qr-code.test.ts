import { describe, expect, test } from 'vitest'
import { remoteAccessLines } from '../../src/cli/node/remote-access.js'
import { qrCode } from '../../src/cli/output/qr-code.js'
import { scanScreen, visibleLines } from '../support/qr-codes.js'

describe.for([
  ['with colours', true],
  ['without colours', false],
] as const)('a QR code %s', ([, colors]) => {
  const terminal = { colors: { out: colors, err: colors }, out: { columns: 80 } }

  test.for(['192.168.178.100', '[2001:db8:aaaa:bbbb:cccc:dddd:eeee:ffff]'])(
    'scans on any background, and fits on the screen with a link to %s',
    (host) => {
      const url = `http://${host}:54321/${'0123456789abcdef'.repeat(2)}`
      const code = qrCode(url, terminal)
      expect(code.includes('\x1b')).toBe(colors)
      const screen = visibleLines(`link ${url}\n${code}\n`).join('\n')
      expect(screen).toContain(url)
      expect([scanScreen(screen, 'dark'), scanScreen(screen, 'light')]).toEqual([url, url])
    },
  )

  test('for a login fits on the screen with its link and the line after it', async () => {
    const url = 'https://192.168.178.100:4180'
    const hash = `#login=${'aB-'.repeat(11).slice(1)}`
    const context = { ...terminal, bold: String } as unknown as Parameters<
      typeof remoteAccessLines
    >[0]
    const address = { url, ca: 'AB:CD', otherUrls: [url], isPublicUrl: false, isLan: true }
    const lines = await remoteAccessLines(context, address, () => hash)
    const screen = visibleLines(`${lines.join('\n')}\nready\n`).join('\n')
    expect(screen).toContain(`${url}/${hash}`)
    expect(scanScreen(screen, 'light')).toBe(`${url}/${hash}`)
  })
})
