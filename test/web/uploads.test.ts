// @module-tag full
/** Uploads that are interrupted, in a real browser with a real node. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, tempDir } from '../support/temp.js'
import {
  closeBrowser,
  dropFiles,
  hasBrowser,
  limitUploads,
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
    setCut(false)
    await expect.poll(() => offsets.length).toBe(2)
    expect(offsets[1]).toBeGreaterThan(0)

    // The browser still lets the app read the file.
    await page.reload()
    await limitUploads(page, -1)
    await row(page, 'Film.mp4').waitFor()
    expect(offsets[2]).toBeGreaterThanOrEqual(offsets[1]!)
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
