// @module-tag full
/** Uploads that are concurrent or interrupted, in a real browser with a real node. */
import { generateKeyPairSync, randomBytes, X509Certificate } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { createServer as createTlsServer } from 'node:tls'
import type { Page, Route } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { createNodeCertificate } from '../../src/gateway/tls/x509.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, tempDir } from '../support/temp.js'
import {
  closeBrowser,
  dropFiles,
  hasBrowser,
  limitUploads,
  logIn,
  openDrive,
  openPage,
  putFiles,
  row,
} from './browser.js'

afterAll(closeBrowser)

/**
 * A way to the node that can be cut. It also leads to the node after a restart, on another port.
 */
async function cable(node: TestNode) {
  const sockets = new Set<Socket>()
  let isCut = false
  const server = createServer((socket) => {
    if (isCut) {
      socket.destroy()
      return
    }
    const other = connect(Number(new URL(node.api).port), '127.0.0.1')
    for (const one of [socket, other]) {
      sockets.add(one)
      one.on('error', () => {})
      one.on('close', () => {
        sockets.delete(one)
        socket.destroy()
        other.destroy()
      })
    }
    socket.pipe(other).pipe(socket)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const setCut = (value: boolean) => {
    isCut = value
    if (value) for (const socket of sockets) socket.destroy()
  }
  cleanUp(() => {
    setCut(true)
    server.close()
  })
  return { port: (server.address() as AddressInfo).port, setCut }
}

test.skipIf(!hasBrowser)(
  'uploads resume after a disconnect, a reload and a node crash',
  async () => {
    const node = await spawnNode()
    const login = new URL((await node.ok(['web', '--print'])).stdout)
    const { port, setCut } = await cable(node)
    login.port = `${port}`
    const { page } = await openPage(login.href)
    // A busy machine needs long for 300 MB.
    page.setDefaultTimeout(120_000)
    const folder = tempDir()
    const file = join(folder, 'Film.mp4')
    const bytes = randomBytes(300_000_000)
    writeFileSync(file, bytes)
    const scans = join(folder, 'Scans')
    mkdirSync(scans)
    for (let number = 0; number < 500; number++)
      writeFileSync(join(scans, `${number}.txt`), `${number}`)
    const offsets: number[] = []
    page.on('request', (request) => {
      if (request.method() === 'PATCH') offsets.push(Number(request.headers()['upload-offset']))
    })
    const area = page.getByText('Drop files or folders here')
    const isWaiting = () =>
      page.getByText('Waiting for connection', { exact: true }).first().waitFor()

    await area.waitFor()
    await limitUploads(page, 30_000_000)
    await dropFiles(area, [file])
    await page.getByRole('img', { name: /^[1-9]\d %$/ }).waitFor()
    setCut(true)
    await isWaiting()
    await page.getByText('The drive is not responding. Nothing is lost').waitFor()
    const beforeCut = offsets.length
    setCut(false)
    await expect.poll(() => offsets.length).toBeGreaterThan(beforeCut)
    expect(offsets[beforeCut]).toBeGreaterThan(0)

    // The browser still lets the app read the file.
    await page.reload()
    await limitUploads(page, -1)
    await row(page, 'Film.mp4').waitFor()
    expect(offsets).toEqual([...offsets].sort((a, b) => a - b))
    const parts = offsets.map((offset, at) => (offsets[at + 1] ?? bytes.length) - offset)
    expect(Math.max(...parts), 'tunnels reject large requests').toBe(32 * 1024 * 1024)
    expect((await node.ok(['cat', '/Film.mp4'])).bytes.equals(bytes)).toBe(true)

    await dropFiles(page.getByRole('grid'), [scans])
    await page.getByText(/[1-9]\d+ of 501 files/).waitFor()
    await node.kill()
    await isWaiting()
    await row(page, 'Film.mp4').click()
    expect(await row(page, 'Film.mp4').isVisible(), 'what was listed stays').toBe(true)
    await node.start()
    await page.getByText('501 files uploaded').waitFor()
    await page
      .getByText('The drive is not responding. Nothing is lost')
      .waitFor({ state: 'detached' })
    expect((await node.ok(['ls', '/Scans'])).stdout.trim().split('\n')).toHaveLength(500)
  },
)

/**
 * Logs in as a user of the empty folder `/in`, through a proxy that adds TLS, without which browsers
 * don't use HTTP/2.
 */
async function openOverHttp2(env: Record<string, string> = {}) {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const validity = { fromMs: Date.now(), untilMs: Date.now() + 1e9 }
  const signer = { name: 'Test', key: privateKey.export({ type: 'pkcs8', format: 'der' }) }
  const hosts = ['127.0.0.1']
  const cert = new X509Certificate(createNodeCertificate(publicKey, signer, { hosts, ...validity }))
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' })
  const proxy = createTlsServer({ key, cert: `${cert}`, ALPNProtocols: ['h2'] }, (socket) => {
    const other = connect(Number(new URL(node.api).port), '127.0.0.1')
    for (const one of [socket, other])
      one.on('error', () => {}).on('close', () => (one === socket ? other : socket).destroy())
    socket.pipe(other).pipe(socket)
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  cleanUp(() => void proxy.close())
  const url = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  const node = await spawnNode({ env: { ...env, DPS_API_ALLOWED_ORIGINS: url } })
  const added = await node.ok(['user', 'add', 'kim', '--path', '/in', '--json'])
  const { page } = await openPage(`${url}/#/in`, { ignoreHTTPSErrors: true })
  await logIn(page, 'kim', JSON.parse(added.stdout).password)
  await page.getByText('Nothing in “in” yet').waitFor()
  return { node, page, drop: (path: string) => dropFiles(page.locator('main .scroll'), [path]) }
}

test.skipIf(!hasBrowser)('over HTTP/2, 32 folders or small files share a round trip', async () => {
  const { node, page, drop } = await openOverHttp2()
  const folder = join(tempDir(), 'Tree')
  mkdirSync(join(folder, 'empty', 'too'), { recursive: true })
  for (let number = 0; number < 80; number++) {
    mkdirSync(join(folder, `${number % 40}`), { recursive: true })
    writeFileSync(join(folder, `${number % 40}`, `${number}.txt`), `${number}`)
  }
  const hold = async (url: RegExp) => {
    const held: Route[] = []
    let isHeld = true
    await page.route(url, (route) => (isHeld ? void held.push(route) : route.continue()))
    return async () => {
      await expect.poll(() => held.length).toBe(32)
      isHeld = false
      for (const route of held) await route.continue()
    }
  }
  const [folders, files] = [await hold(/\/Mkdir$/), await hold(/\/v1\/files\//)]
  await drop(folder)
  await folders()
  await files()
  await page.getByText('80 files uploaded').waitFor()
  const { stdout } = await node.ok(['find', '*', '/in/Tree'])
  expect(stdout.trim().split('\n')).toHaveLength(80 + 42)
})

test.skipIf(!hasBrowser)(
  'a photo takes one request, even if the node has little memory',
  async () => {
    const { node, page, drop } = await openOverHttp2({ DPS_NODE_MEMORY: '256MB' })
    const folder = join(tempDir(), 'Photos')
    mkdirSync(folder)
    for (let number = 0; number < 12; number++)
      writeFileSync(join(folder, `${number}.raw`), randomBytes(4_500_000))
    const responses: string[] = []
    page.on('response', (response) => {
      if (response.url().includes('/v1/uploads'))
        responses.push(`${response.request().method()} ${response.status()}`)
    })
    await drop(folder)
    await page.getByText('12 files uploaded').waitFor()
    expect(responses.filter((each) => each !== 'POST 429')).toEqual(Array(12).fill('POST 201'))
    expect((await node.ok(['ls', '/in/Photos'])).stdout.trim().split('\n')).toHaveLength(12)
  },
)

test.skipIf(!hasBrowser)(
  'a photo is resumed, or rejected with a reason, on a slow line',
  async () => {
    const { node, page } = await openDrive()
    await node.ok(['mkdir', '/in'])
    await node.ok(['quota', 'set', '/in', '1MB'])
    await page.goto(`${node.api}/#/in`)
    await page.getByText('Nothing in “in” yet').waitFor()
    const bytes = randomBytes(20_000_000)
    const [first, second] = ['a.raw', 'b.raw'].map((name) => join(tempDir(), name))
    for (const file of [first!, second!]) writeFileSync(file, bytes)
    await limitUploads(page, 200_000)
    await dropFiles(page.locator('main .scroll'), [first!])
    await page.getByText('/in is full').waitFor()
    await page.getByRole('button', { name: 'Cancel a.raw' }).click()

    await node.ok(['quota', 'set', '/in', '100MB'])
    await dropFiles(page.locator('main .scroll'), [second!])
    await page
      .getByRole('img', { name: /^([2-9]|\d\d) %$/ })
      .first()
      .waitFor()
    await page.getByRole('button', { name: 'Pause all' }).click()
    await limitUploads(page, -1)
    const resumed = page.waitForRequest((request) => request.method() === 'PATCH')
    await page.getByRole('button', { name: 'Resume all' }).click()
    expect(Number((await resumed).headers()['upload-offset'])).toBeGreaterThan(0)
    await row(page, 'b.raw').waitFor()
    expect((await node.ok(['cat', '/in/b.raw'])).bytes.equals(bytes)).toBe(true)
  },
)

test.skipIf(!hasBrowser)('a slow upload of a known file finishes early', async () => {
  const { node, page } = await openDrive()
  const bytes = randomBytes(6_000_000)
  await putFiles(node, { '/Film.mp4': bytes })
  await row(page, 'Film.mp4').waitFor()
  const file = join(tempDir(), 'Same film.mp4')
  writeFileSync(file, bytes)
  // Sending it would take ten minutes.
  await limitUploads(page, 10_000)
  await dropFiles(page.getByRole('grid'), [file])
  await page.getByText('Already in the drive').waitFor()
  await row(page, 'Same film.mp4').waitFor()
  expect((await node.ok(['cat', '/Same film.mp4'])).bytes.equals(bytes)).toBe(true)
})

test.skipIf(!hasBrowser)('dropping a folder again uploads only new files', async () => {
  const { node, page } = await openDrive()
  const folder = join(tempDir(), 'Scans')
  mkdirSync(folder)
  for (let number = 0; number < 40; number++)
    writeFileSync(join(folder, `${number}.txt`), `${number}`)
  const area = page.getByText('Drop files or folders here')
  await area.waitFor()
  await dropFiles(area, [folder])
  await page.getByText('40 files uploaded').waitFor()

  writeFileSync(join(folder, '7.txt'), 'changed')
  writeFileSync(join(folder, 'new.txt'), 'new')
  await dropFiles(page.getByRole('grid'), [folder])
  await page.getByText('File already exists').waitFor()
  await page.getByRole('button', { name: 'Keep both' }).click()
  await page.getByText('81 files uploaded').waitFor()
  expect((await node.ok(['cat', '/Scans/7.txt'])).stdout).toBe('7')
  expect((await node.ok(['cat', '/Scans/7 2.txt'])).stdout).toBe('changed')
  expect((await node.ok(['ls', '/Scans'])).stdout.trim().split('\n')).toHaveLength(42)
})

/**
 * Sends a file like the system does when another app shares it. Any web page can send such a form,
 * too.
 */
async function share(page: Page, name: string): Promise<void> {
  const opened = page.waitForNavigation()
  await page.evaluate(async (name) => {
    await navigator.serviceWorker.ready
    const form = Object.assign(document.createElement('form'), {
      method: 'post',
      action: '/share',
      enctype: 'multipart/form-data',
    })
    const input = Object.assign(document.createElement('input'), { type: 'file', name: 'files' })
    const files = new DataTransfer()
    files.items.add(new File(['from a phone'], name))
    input.files = files.files
    form.append(input)
    document.body.append(form)
    form.submit()
  }, name)
  await opened
}

test.skipIf(!hasBrowser)('files shared by another app are uploaded', async () => {
  const { node, page, errors } = await openDrive()
  await page.getByText('Drop files or folders here').waitFor()
  await share(page, 'from another page.txt')
  await page.getByText('Drop files or folders here').waitFor()
  // The installed app has a window of its own.
  await page.addInitScript(() => {
    const real = window.matchMedia.bind(window)
    window.matchMedia = (query) => real(query === '(display-mode: standalone)' ? 'all' : query)
  })
  await share(page, 'Größe.txt')
  await row(page, 'Größe.txt').waitFor()
  expect((await node.ok(['cat', '/Größe.txt'])).stdout).toBe('from a phone')
  expect((await node.ok(['ls', '/'])).stdout.trim()).toBe('Größe.txt')
  expect(errors).toEqual([])
})
