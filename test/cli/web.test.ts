import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { cli, fakeNode, tempDir } from './support.js'

const LOGIN = /^http:\/\/127\.0\.0\.1:\d+\/#login=[\w-]{32}$/

/** A desktop whose program for opening files is this script. */
async function desktop(script: string) {
  const home = await tempDir()
  const opener = join(home, 'xdg-open')
  await writeFile(opener, `#!${process.execPath}\n${script}`)
  await chmod(opener, 0o755)
  return { HOME: home, PATH: home, DISPLAY: ':0' }
}

/** Logs in with the address, as the web app does. */
const BROWSER = `
const page = require('node:fs').readFileSync(process.argv[2], 'utf8')
const [, origin, code] = /url=(.*?)\\/#login=(.*?)"/.exec(page)
fetch(origin + '/v1/session', { method: 'POST', headers: { origin }, body: JSON.stringify({ code }) })
`

describe.skipIf(process.platform !== 'linux')('web', () => {
  test('opens a logged-in browser and leaves no file behind', async () => {
    const node = await fakeNode()
    const env = await desktop(BROWSER)
    const { code, stdout, stderr } = await node.cli(['web'], { env })
    expect({ code, stdout, stderr }).toEqual({ code: 0, stdout: '', stderr: '' })
    expect(readdirSync(env.HOME)).toEqual(['xdg-open'])
  })

  test('prints the address if no browser opens', async () => {
    const node = await fakeNode()
    const { stdout, stderr } = await node.cli(['web'], { env: await desktop('process.exit(3)') })
    expect(stdout.trim()).toMatch(LOGIN)
    expect(stderr).toContain("didn't open in a browser")
    const noDesktop = await node.cli(['web'])
    expect(noDesktop.stdout.trim()).toMatch(LOGIN)
  })

  test('--print and --json only print the URL', async () => {
    const node = await fakeNode()
    const env = await desktop(BROWSER)
    expect((await node.cli(['web', '--print'], { env })).stdout.trim()).toMatch(LOGIN)
    const { url, expires } = JSON.parse((await node.cli(['web', '--json'], { env })).stdout)
    expect(url).toMatch(LOGIN)
    expect(Date.parse(expires)).toBeGreaterThan(Date.now())
  })
})

test.each([true, false])(
  'start: a login is printed only on a terminal (%s)',
  async (tty) => {
    const dataDir = join(await tempDir(), 'data')
    const argv = ['start', '--mode', 'local_only', '--api', '127.0.0.1:0', '--data-dir', dataDir]
    let signal = (_name: NodeJS.Signals) => {}
    const onStart = (send: typeof signal) => {
      signal = send
    }
    // The API responds before the node has announced itself, and a signal would prevent that.
    const announced = once(process, 'dps-node-ready')
    const running = cli(argv, { tty, onStart })
    await announced
    signal('SIGTERM')
    const { stdout, stderr } = await running
    expect(stdout).toContain('Daemon is ready')
    expect(stderr).not.toContain('#login')
    const [, address] = /^Your drive .*?(http[\w:/.#=-]*)/.exec(stdout) ?? []
    if (tty) expect(address).toMatch(LOGIN)
    else expect(stdout).not.toContain('#login')
  },
  90_000,
)
