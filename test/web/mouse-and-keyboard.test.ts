// @module-tag full
/** Selecting, moving and previewing files with the mouse and the keyboard. */
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import {
  barriers,
  closeBrowser,
  type Files,
  hasBrowser,
  openDrive,
  putFiles,
  requestFile,
  row,
} from './browser.js'

afterAll(closeBrowser)

const node = hasBrowser ? await spawnNode() : undefined

async function openFolder(name: string, files: Files) {
  const { page, errors } = await openDrive({ node: node! })
  const paths = Object.entries(files).map(([file, body]) => [`/${name}/${file}`, body])
  await node!.ok(['mkdir', '-p', `/${name}/Box/Inner`])
  await putFiles(node!, Object.fromEntries(paths))
  await page.evaluate((hash) => {
    location.hash = hash
  }, `/${name}`)
  await row(page, Object.keys(files).at(-1)!).waitFor()
  return { page, errors }
}

async function has(path: string): Promise<boolean> {
  return (await requestFile(node!, path, { method: 'HEAD' })).ok
}

async function selected(page: Page): Promise<string[]> {
  const rows = page.getByRole('row', { selected: true })
  return rows.evaluateAll((all) => all.map((one) => one.getAttribute('aria-label') ?? ''))
}

async function boxOf(page: Page, name: string) {
  return (await row(page, name).boundingBox())!
}

test.skipIf(!hasBrowser)('entries are selected with the mouse and the keyboard', async () => {
  const files = { 'a.txt': 'a', 'b.txt': 'b', 'c.txt': 'c', 'Note.txt': 'n', 'Nova.txt': 'v' }
  const { page, errors } = await openFolder('Selecting', files)

  await row(page, 'a.txt').click()
  await row(page, 'c.txt').click({ modifiers: ['Shift'] })
  await row(page, 'b.txt').click({ modifiers: ['Control'] })
  await expect.poll(() => selected(page)).toEqual(['a.txt', 'c.txt'])
  await page.keyboard.press('Escape')
  await expect.poll(() => selected(page)).toEqual([])
  await row(page, 'b.txt').click()
  await page.keyboard.press('Shift+ArrowDown')
  await expect.poll(() => selected(page)).toEqual(['b.txt', 'c.txt'])

  const inFrame = {
    List: ['b.txt', 'c.txt', 'Note.txt', 'Nova.txt'],
    // The frame is over the second and third column of both rows.
    Grid: ['a.txt', 'b.txt', 'Nova.txt'],
  }
  for (const [view, names] of Object.entries(inFrame)) {
    await page.getByRole('button', { name: view, exact: true }).click()
    const [first, last] = [await boxOf(page, 'a.txt'), await boxOf(page, 'Nova.txt')]
    // Draws a frame from below the last entry to b.txt.
    await page.mouse.move(last.x + last.width - 20, last.y + last.height + 30)
    await page.mouse.down()
    const second = await boxOf(page, 'b.txt')
    await page.mouse.move(second.x + 20, second.y + second.height / 2, { steps: 3 })
    await page.mouse.up()
    await expect.poll(() => selected(page), { message: view }).toEqual(names)
    await page.mouse.click(first.x + 20, last.y + last.height + 40)
    await expect.poll(() => selected(page), { message: view }).toEqual([])
  }
  // After this click, the keyboard has no place in the list. Typing a name still works.
  await page.keyboard.type('nov')
  await expect.poll(() => selected(page)).toEqual(['Nova.txt'])
  expect(errors).toEqual([])
})

test.skipIf(!hasBrowser)('entries are dragged, cut, copied and pasted into folders', async () => {
  const { page, errors } = await openFolder('Moving', { 'a.txt': 'a', 'b.txt': 'b', 'c.txt': 'c' })
  const places = page.getByRole('navigation', { name: 'Places' })
  const above = page.getByRole('navigation', { name: 'Parent folders' })

  await row(page, 'a.txt').click()
  await row(page, 'b.txt').click({ modifiers: ['Control'] })
  await row(page, 'a.txt').dragTo(row(page, 'Box'))
  await page.getByText('Moved 2 items to “Box”').waitFor()
  expect(await has('/Moving/Box/b.txt')).toBe(true)
  await page.keyboard.press('Control+z')
  await row(page, 'a.txt').waitFor()
  await row(page, 'c.txt').dragTo(places.getByRole('link', { name: 'Box' }))
  await page.getByText('Moved “c.txt” to “Box”').waitFor()

  await row(page, 'a.txt').click()
  await page.keyboard.press('Control+x')
  await row(page, 'Box').dblclick()
  await row(page, 'Inner').waitFor()
  await page.keyboard.press('Control+v')
  await page.getByText('Moved “a.txt” to “Box”').waitFor()
  await row(page, 'a.txt').click()
  await page.keyboard.press('Control+c')
  await page.keyboard.press('Control+v')
  await row(page, 'a 2.txt').dragTo(above.getByRole('link', { name: 'Moving' }))
  await page.getByText('Moved “a 2.txt” to “Moving”').waitFor()
  expect(await has('/Moving/a 2.txt')).toBe(true)

  await page.keyboard.press('Backspace')
  await page.getByRole('row', { name: 'Box', selected: true }).waitFor()
  await page.keyboard.press('Enter')
  await row(page, 'Inner').click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Delete' }).click()
  await row(page, 'Inner').waitFor({ state: 'detached' })
  await page.getByRole('grid').click({ button: 'right', position: { x: 300, y: 300 } })
  await page.getByRole('menuitem', { name: 'Paste' }).click()
  await row(page, 'a 2.txt').waitFor()
  expect(errors).toEqual([])
})

/** One second of silence. */
function silence(): Buffer {
  const [rate, header] = [8000, Buffer.alloc(44)]
  header.write('RIFF')
  header.writeUInt32LE(36 + rate, 4)
  header.write('WAVEfmt ', 8)
  for (const [offset, value] of Object.entries({ 16: 16, 24: rate, 28: rate, 40: rate })) {
    header.writeUInt32LE(value, Number(offset))
  }
  for (const [offset, value] of Object.entries({ 20: 1, 22: 1, 32: 1, 34: 8 })) {
    header.writeUInt16LE(value, Number(offset))
  }
  header.write('data', 36)
  return Buffer.concat([header, Buffer.alloc(rate, 128)])
}

/** Lets the browser record a short film. */
async function film(page: Page): Promise<Buffer> {
  const text = await page.evaluate(async () => {
    const canvas = document.createElement('canvas')
    const recorder = new MediaRecorder(canvas.captureStream(10), { mimeType: 'video/webm' })
    const recorded = new Promise<Blob>((resolve) => {
      recorder.ondataavailable = ({ data }) => resolve(data)
    })
    const drawing = canvas.getContext('2d')!
    recorder.start()
    for (let step = 0; step < 5; step++) {
      drawing.fillRect(0, 0, 40 * step, 100)
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
    recorder.stop()
    const bytes = new Uint8Array(await (await recorded).arrayBuffer())
    return btoa(String.fromCharCode(...bytes))
  })
  return Buffer.from(text, 'base64')
}

test.skipIf(!hasBrowser)('videos, audio and PDF files are shown in the app', async () => {
  const { page, errors } = await openFolder('Previews', { 'Song.wav': silence() })
  const paper = await page.context().newPage()
  await paper.setContent('<h1>Ground floor</h1>')
  const files = { '/Previews/Film.webm': await film(page), '/Previews/Plan.pdf': await paper.pdf() }
  await paper.close()
  await putFiles(node!, files)
  // The arrow key goes to the next file that the page knows.
  await row(page, 'Plan.pdf').waitFor()

  await row(page, 'Film.webm').click()
  await page.keyboard.press('Space')
  const dialog = page.getByRole('dialog')
  const duration = (player: HTMLMediaElement) => player.duration
  await expect.poll(() => dialog.locator('video').evaluate(duration)).toBeGreaterThan(0)
  await page.keyboard.press('ArrowRight')
  await dialog.locator('iframe[title="Plan.pdf"]').waitFor()
  // Chromium shows a PDF file with an extension in a frame of its own.
  await expect
    .poll(() => page.frames().some((one) => one.url().startsWith('chrome-ext')))
    .toBe(true)
  await dialog.getByRole('button', { name: 'Next file' }).click()
  await expect.poll(() => dialog.locator('audio').evaluate(duration)).toBe(1)
  await page.keyboard.press('Escape')
  await dialog.waitFor({ state: 'detached' })
  expect(errors).toEqual([])
})

/** Draws a picture of 1200 × 800 pixels. */
async function picture(page: Page, type: string): Promise<Buffer> {
  const url = await page.evaluate((kind) => {
    const canvas = Object.assign(document.createElement('canvas'), { width: 1200, height: 800 })
    const drawing = canvas.getContext('2d')!
    drawing.fillStyle = '#0a6'
    drawing.fillRect(0, 0, 1200, 800)
    return canvas.toDataURL(kind)
  }, type)
  return Buffer.from(url.split(',')[1]!, 'base64')
}

test.skipIf(!hasBrowser)('the node generates thumbnails, and survives corrupt images', async () => {
  const { page, errors } = await openFolder('Photos', { 'Note.txt': 'n' })
  const photo = await picture(page, 'image/jpeg')
  const huge = Buffer.from(photo)
  // The frame says that the picture has 15,812 × 15,812 pixels, just above the limit.
  huge.writeUInt32BE(15_812 * 0x10001, huge.indexOf(Buffer.from([0xff, 0xc0])) + 5)
  const good = {
    '/Photos/a.jpg': photo,
    '/Photos/b.png': await picture(page, 'image/png'),
    '/Photos/c.webp': await picture(page, 'image/webp'),
  }
  const bad = {
    '/Photos/cut.jpg': photo.subarray(0, 700),
    '/Photos/huge.jpg': huge,
    '/Photos/text.png': 'no picture',
  }
  await putFiles(node!, { ...bad, ...good })
  const sizeOf = (name: string) =>
    row(page, name)
      .locator('img')
      .evaluate((image: HTMLImageElement) => [image.naturalWidth, image.naturalHeight])
  for (const name of ['a.jpg', 'b.png', 'c.webp']) {
    await expect.poll(() => sizeOf(name), { message: name }).toEqual([480, 320])
  }
  for (const name of ['huge.jpg', 'text.png']) {
    await row(page, name).locator('use[href="#image"]').waitFor({ state: 'attached' })
  }
  expect(errors).toEqual([])
})

test.skipIf(!hasBrowser)(
  'recent files, stars and earlier states have their own pages',
  async () => {
    const { page, errors } = await openFolder('Past', { 'a.txt': 'first', 'b.txt': 'b' })
    const places = page.getByRole('navigation', { name: 'Places' })
    await row(page, 'Box').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Add to Starred' }).click()
    await node!.ok(['history', 'seal'])
    await putFiles(node!, { '/Past/a.txt': 'second', '/Past/new.txt': 'n' })
    await requestFile(node!, '/Past/b.txt', { method: 'DELETE' })

    await places.getByRole('link', { name: 'Recent' }).click()
    await page.getByRole('heading', { name: 'Recent' }).first().waitFor()
    await expect
      .poll(() => page.getByRole('row').first().getAttribute('aria-label'))
      .toBe('new.txt')
    expect(await barriers(page)).toEqual([])
    await places.getByRole('link', { name: 'Starred' }).click()
    await row(page, 'Box').waitFor()
    expect(await barriers(page)).toEqual([])
    await row(page, 'Box').dblclick()
    await row(page, 'Inner').waitFor()

    await page.keyboard.press('Backspace')
    await row(page, 'new.txt').waitFor()
    await page.getByRole('link', { name: 'Now' }).click()
    await page.getByText('Since then: 1 changed, 1 deleted, 1 added').waitFor()
    expect(await barriers(page)).toEqual([])
    await page.getByRole('button', { name: 'a.txt', exact: true }).click()
    await page.getByRole('dialog').getByText('first').waitFor()
    await page.keyboard.press('Escape')
    await page.getByRole('button', { name: 'Restore b.txt' }).click()
    await page.getByText('Restored “b.txt” to the version from').waitFor()
    expect(await has('/Past/b.txt')).toBe(true)
    expect(errors).toEqual([])
  },
)
