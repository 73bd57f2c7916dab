// @module-tag full
/** Photos and videos on a phone. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Locator, Page, Request, Route } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { hasFfmpeg, jpegTakenAt, photo } from '../support/photos.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { PATIENCE_MS, tempDir } from '../support/temp.js'
import {
  barriers,
  closeBrowser,
  hasBrowser,
  openDrive,
  openPage,
  putFiles,
  row,
} from './browser.js'

afterAll(closeBrowser)

/** Moves fingers sideways through the middle of the screen, each from one x to another. */
async function touch(page: Page, ...fingers: [from: number, to: number][]): Promise<void> {
  const session = await page.context().newCDPSession(page)
  for (let step = 0; step <= 5; step++) {
    const touchPoints = fingers.map(([from, to], id) => ({
      id,
      x: from + ((to - from) * step) / 5,
      y: 430,
    }))
    await session.send('Input.dispatchTouchEvent', {
      type: step === 0 ? 'touchStart' : 'touchMove',
      touchPoints,
    })
  }
  await session.send('Input.dispatchTouchEvent', { type: 'touchEnd', touchPoints: [] })
}

/** Waits until the place shows a picture of this width. @returns its address */
async function shows(place: Locator, width: number) {
  const widths = () =>
    place
      .locator('img')
      .evaluateAll((all) => all.map((image) => Reflect.get(image, 'naturalWidth')))
  await expect.poll(widths).toEqual([width])
  return await place.locator('img').getAttribute('src')
}

const viewer = (page: Page, name: string) => page.getByRole('dialog', { name })
const button = (page: Page, name: string) => page.getByRole('button', { name })

async function openGrid(node: TestNode) {
  const opened = await openDrive({ node, isPhone: true })
  await button(opened.page, 'Grid').tap()
  return opened
}

test.skipIf(!hasBrowser || !hasFfmpeg())('tiles by day, swipe, pinch and Back', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', '/Camera'])
  await putFiles(node, {
    '/Camera/a.heic': photo('12mp-turned.heic'),
    '/Camera/b.jpg': photo('small.jpg'),
    '/Camera/clip.mp4': photo('turned.mp4'),
    '/Camera/cut.heic': photo('48mp.heic').subarray(0, 500),
    '/Camera/future.jpg': jpegTakenAt('2199:01:01 10:00:00'),
  })
  const { page, errors } = await openGrid(node)
  await row(page, 'Camera').tap()
  const days = () => page.locator('.day b').allTextContents()
  await expect.poll(async () => (await days()).slice(-2)).toEqual(['14 July 2021', '2 March 2019'])
  expect((await days()).join()).not.toContain('2199')
  await shows(row(page, 'a.heic'), 240)
  expect(await shows(row(page, 'clip.mp4'), 240)).toContain('/v1/thumbnails/')
  await row(page, 'cut.heic').locator('.glyph svg').waitFor()
  expect(await barriers(page)).toEqual([])

  await row(page, 'b.jpg').tap()
  await shows(viewer(page, 'b.jpg'), 64)
  await touch(page, [80, 300])
  await shows(viewer(page, 'a.heic'), 1536)
  expect(await barriers(page)).toEqual([])
  const box = async () => (await viewer(page, 'a.heic').locator('img').boundingBox())!
  await touch(page, [155, 75], [235, 315])
  await expect.poll(async () => (await box()).width).toBeCloseTo(3 * 390, 0)
  // In a zoomed picture, a finger moves the picture.
  const { x } = await box()
  await touch(page, [300, 100])
  await expect.poll(async () => (await box()).x).toBeCloseTo(x - 200, 0)
  await touch(page, [35, 175], [355, 215])
  await expect.poll(box).toMatchObject({ x: 0, width: 390 })
  await touch(page, [300, 80])
  await viewer(page, 'b.jpg').waitFor()

  await page.goBack()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  await page.keyboard.press('?')
  await viewer(page, 'Keyboard shortcuts').waitFor()
  await page.goBack()
  await button(page, 'Details').first().tap()
  await page.locator('.pane').waitFor()
  await page.goBack()
  await page.locator('.pane').waitFor({ state: 'detached' })
  expect(page.url()).toMatch(/#\/Camera$/)

  // Neither the button nor a reload leaves a step behind at which Back would do nothing.
  for (const close of [() => button(page, 'Close').tap(), () => page.reload()]) {
    await row(page, 'cut.heic').tap()
    await page.getByText('This image can’t be displayed.').waitFor()
    await close()
    await expect.poll(() => page.evaluate('history.state')).toBeNull()
  }
  await page.goBack()
  await row(page, 'Camera').waitFor()
  expect(errors).toEqual([])
})

test.skipIf(!hasBrowser)(
  'guests also get the viewer, and without ffmpeg the browser extracts the frame',
  async () => {
    const node = await spawnNode({ env: { PATH: '' } })
    await node.ok(['mkdir', '-p', '/Trip/Day 1'])
    await putFiles(node, {
      '/Trip/Day 1/a.heic': photo('12mp-turned.heic'),
      '/Trip/Day 1/clip.mp4': photo('turned.mp4'),
    })
    const link = /\S+#share=\S+/.exec((await node.ok(['share', '/Trip'])).stdout)![0]
    const { page } = await openPage(link, { isPhone: true })
    await button(page, 'Day 1').tap()
    await shows(button(page, 'a.heic'), 240)
    expect(await shows(button(page, 'clip.mp4'), 240)).toMatch(/^data:/)
    expect(await barriers(page)).toEqual([])
    await button(page, 'a.heic').tap()
    await shows(viewer(page, 'a.heic'), 1536)
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      button(page, 'Download').tap(),
    ])
    expect(download.suggestedFilename()).toBe('a.heic')
    await touch(page, [300, 80])
    const player = viewer(page, 'clip.mp4').locator('video')
    await expect.poll(() => player.boundingBox()).toMatchObject({ width: 240, height: 320 })

    // The answer of a node that was built without HEIC.
    const headers = { 'dps-missing-decoder': 'libheif' }
    await page.route(/\?preview/, (route) => route.fulfill({ status: 204, headers }))
    await touch(page, [120, 330])
    await page.getByText('has no decoder for HEIC photos').waitFor()
    await page.goBack()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    await page.getByRole('heading', { name: 'Day 1' }).waitFor()
    await page.goBack()
    await button(page, 'Day 1').waitFor()
  },
)

test.skipIf(!hasBrowser)(
  'a video that the browser cannot play is offered for download, even to a guest',
  async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/Trip'])
    await putFiles(node, { '/Trip/hevc.mov': photo('phones/iphone.mov') })
    const link = /\S+#share=\S+/.exec((await node.ok(['share', '/Trip'])).stdout)![0]
    const { page: owner } = await openDrive({ node })
    await row(owner, 'Trip').dblclick()
    await row(owner, 'hevc.mov').dblclick()
    const { page: guest } = await openPage(link, { isPhone: true })
    await button(guest, 'hevc.mov').tap()
    for (const page of [owner, guest]) {
      await page.getByText("This browser can't play this video.").waitFor()
      expect(await barriers(page)).toEqual([])
      const [download] = await Promise.all([
        page.waitForEvent('download'),
        button(page, 'Download video').click(),
      ])
      expect(readFileSync(await download.path())).toEqual(photo('phones/iphone.mov'))
    }
  },
)

test.skipIf(!hasBrowser)(
  'a folder of photos and videos is sorted from the first render, after one request',
  async () => {
    const folder = tempDir()
    for (let index = 0; index < 500; index++)
      writeFileSync(join(folder, `${index}.jpg`), jpegTakenAt(`${2020 - (index % 100)}`))
    writeFileSync(join(folder, 'clip.mov'), photo('phones/iphone.mov'))
    const node = await spawnNode()
    await node.ok(['put', '-r', folder, '/Camera'])
    await expect
      .poll(async () => (await node.ok(['diag', 'workers'])).stdout)
      .toMatch(/capture-times\s+idle/)
    const { page } = await openGrid(node)
    const requests: string[] = []
    await page.route(/capture-times/, (route) => {
      requests.push(new URL(route.request().url()).search.slice(0, 100))
      // The listing arrives first.
      setTimeout(() => route.continue(), 500)
    })
    await row(page, 'Camera').tap()
    expect(await page.locator('.day b').first().textContent()).toBe('4 July 2021')
    expect(requests).toEqual(['?folder=%2FCamera&after='])
  },
)

test.skipIf(!hasBrowser)(
  '5,000 photos can be scrolled, and only visible ones get a thumbnail',
  async () => {
    const folder = tempDir()
    for (let index = 0; index < 5000; index++) {
      const time = new Date(Date.UTC(2020, 0, 1, -index)).toISOString().slice(0, 19)
      writeFileSync(
        join(folder, `${index}.jpg`),
        jpegTakenAt(time.replaceAll('-', ':').replace('T', ' ')),
      )
    }
    const node = await spawnNode()
    await node.ok(['put', '-r', folder, '/Camera'])
    const { page } = await openGrid(node)
    const asked = new Set<string>()
    page.on(
      'request',
      (request) => request.url().includes('/thumbnails/') && asked.add(request.url()),
    )
    // The grid works before any time is known.
    const held: Route[] = []
    await page.route(/capture-times/, (route) => void held.push(route))
    await row(page, 'Camera').tap()
    await shows(page.getByRole('row').first(), 64)
    await page.route(/capture-times/, (route) => route.continue())
    for (const route of held) await route.continue()
    // Photos without a time yet are at the top, under the day of the upload.
    await page.getByText('1 January 2020').waitFor({ timeout: PATIENCE_MS })
    const scrollTo = (share: number) =>
      page.locator('.list').evaluate((list, to) => list.scrollTo(0, to * list.scrollHeight), share)
    await scrollTo(1)
    await shows(row(page, '4999.jpg'), 64)
    expect(asked.size).toBeLessThan(1000)
    expect(await page.getByRole('row').count()).toBeLessThan(60)

    // Thumbnails that were scrolled past must not keep the visible ones waiting.
    await page.route(/thumbnails/, () => {})
    const isInMiddle = (request: Request) => /\/2\d{3}\.jpg\?/.test(request.url())
    await Promise.all([page.waitForRequest(isInMiddle), scrollTo(0.5)])
    await Promise.all([page.waitForEvent('requestfailed', isInMiddle), scrollTo(0)])
  },
)
