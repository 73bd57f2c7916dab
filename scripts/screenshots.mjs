/**
 * Takes pictures of every page of the web app, at desktop, tablet and phone width and in both
 * themes. Three nodes with some files run behind it.
 *
 *   npm run screenshots                  writes them to coverage/screenshots/
 *   npm run screenshots -- DIR [NAMES…]  writes those scenes to DIR
 *
 * Needs /usr/bin/chromium.
 */
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { chromium } from 'playwright-core'
import { filesFor } from './screenshots/files.mjs'
import { addNodes, startNode } from './screenshots/nodes.mjs'
import { SCENES } from './screenshots/scenes.mjs'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const [out = join(ROOT, 'coverage', 'screenshots'), ...names] = process.argv.slice(2)
const SIZES = {
  '': { viewport: { width: 1440, height: 900 } },
  '-tablet': { viewport: { width: 1024, height: 768 } },
  '-phone': {
    viewport: { width: 390, height: 844 },
    deviceScaleFactor: 2,
    hasTouch: true,
    isMobile: true,
  },
}

const folder = mkdtempSync(join(tmpdir(), 'dps-screenshots-'))

async function takePictures(browser, { run }, scene) {
  for (const [ending, size] of Object.entries(scene.sizes ?? SIZES)) {
    const context = await browser.newContext({ ...size, reducedMotion: 'reduce' })
    const page = await context.newPage()
    await page.goto(
      scene.isLoggedOut ? new URL('/', run('web', '--print')).href : run('web', '--print'),
    )
    await scene.show(page, { isPhone: ending === '-phone', isWide: ending === '' })
    for (const theme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme: theme, reducedMotion: 'reduce' })
      // Photos may still be on their way.
      await page.waitForFunction(() => [...document.images].every(({ complete }) => complete))
      await page.waitForTimeout(150)
      const name = `${scene.name}${ending}${theme === 'dark' ? '-dark' : ''}.png`
      await page.screenshot({ path: join(out, name) })
      process.stdout.write(`${join(out, name)}\n`)
    }
    await context.close()
  }
}

/** @returns the names of the scenes that could not be shown */
async function takeAll(browser, node, scenes) {
  const failed = []
  for (const scene of scenes) {
    if (names.length > 0 && !names.includes(scene.name)) continue
    await takePictures(browser, node, scene).catch((error) => {
      process.stderr.write(`${scene.name}: ${error.stack}\n`)
      failed.push(scene.name)
    })
  }
  return failed
}

async function putFiles({ run }, browser) {
  const files = join(folder, 'files')
  for (const { path, bytes, changedAt } of await filesFor(browser)) {
    const file = join(files, path)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, bytes)
    utimesSync(file, changedAt, changedAt)
  }
  for (const name of readdirSync(files)) run('put', '-r', join(files, name), '/')
  for (const name of ['Budget 2026.ods', 'Timber list.csv', 'Ground floor plan.pdf']) {
    run('history', 'seal')
    const file = join(files, 'Projects', 'Harbour house', name)
    appendFileSync(file, `${name}, changed`)
    run('put', file, '/Projects/Harbour house')
  }
  run('history', 'seal')
  run('rm', '/Projects/Harbour house/Model of the house.glb')
  run('history', 'seal')
}

mkdirSync(resolve(out), { recursive: true })
const nodes = [await startNode(folder, 'attic')]
const [first] = nodes
const browser = await chromium.launch({
  executablePath: '/usr/bin/chromium',
  args: ['--no-sandbox'],
})
const isFirst = ({ isEmpty }) => isEmpty === true
try {
  const failed = await takeAll(browser, first, SCENES.filter(isFirst))
  nodes.push(...(await addNodes(folder, first, ['cellar', 'studio'])))
  await putFiles(first, browser)
  failed.push(
    ...(await takeAll(
      browser,
      first,
      SCENES.filter((scene) => !isFirst(scene)),
    )),
  )
  if (failed.length > 0) {
    process.stderr.write(`No picture of ${failed.join(', ')}\n`)
    process.exitCode = 1
  }
} finally {
  await browser.close()
  await Promise.all(nodes.map((node) => node.stop()))
  rmSync(folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 200 })
}
