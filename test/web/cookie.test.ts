// @module-tag full
/** What another web server on the node's host can do with the cookies that it receives. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { photo } from '../support/photos.js'
import { spawnNode } from '../support/processes.js'
import { cleanUp } from '../support/temp.js'
import { closeBrowser, hasBrowser, openDrive, putFiles, row } from './browser.js'

afterAll(closeBrowser)

/** Visits another port of the host in a new tab, and returns the cookies that arrived there. */
async function cookiesSeenByNeighbour(page: Page): Promise<string> {
  const server = createServer(({ headers }, response) => response.end(headers.cookie))
  cleanUp(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const tab = await page.context().newPage()
  return await (await tab.goto(
    `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
  ))!.text()
}

test.skipIf(!hasBrowser)(
  'the app shows and downloads files, and its cookie opens none',
  async () => {
    const node = await spawnNode()
    const name = "it's 100% ä+[1].jpg"
    await node.ok(['put', '-', `/${name}`], { input: photo('small.jpg') })
    await putFiles(node, { '/secret.txt': 'secret' })
    const first = await openDrive({ node })
    await row(first.page, name).waitFor()

    const page = await first.page.context().newPage()
    await page.goto(node.api)
    await row(page, name).dblclick()
    const picture = page.getByRole('dialog').getByRole('img', { name })
    await expect
      .poll(() => picture.evaluate((img: HTMLImageElement) => img.naturalWidth))
      .not.toBe(0)
    const address = new URL((await picture.getAttribute('src'))!, node.api)
    const saving = page.waitForEvent('download')
    await page.getByRole('dialog').getByRole('button', { name: 'Download' }).click()
    expect(readFileSync(await (await saving).path())).toEqual(photo('small.jpg'))
    expect(first.errors).toEqual([])

    const cookie = await cookiesSeenByNeighbour(page)
    expect(cookie).toContain('dps-session-')
    const headers = { cookie, origin: node.api, 'sec-fetch-site': 'same-origin' }
    for (const target of [
      '/v1/session',
      '/v1/files/secret.txt',
      `/v1/files/secret.txt${address.search}`,
    ])
      expect((await fetch(node.api + target, { headers })).status, target).toBe(401)
    expect((await fetch(address)).status, 'a copied address').toBe(401)
  },
)
