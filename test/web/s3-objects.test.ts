// @module-tag full
/** Web apps show objects of S3 in their own pages, by presigned addresses. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { S3Client } from '../support/s3-client.js'
import { cleanUp } from '../support/temp.js'
import { closeBrowser, hasBrowser, openPage } from './browser.js'

const OBJECTS = {
  picture: ['image/svg+xml', '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>'],
  page: ['text/html', '<p>inert</p><script>document.body.textContent = "script"</script>'],
  archive: ['application/zip', 'some bytes'],
} as const

afterAll(closeBrowser)

test.skipIf(!hasBrowser)(
  'a page on another site displays, frames and downloads objects',
  async () => {
    const node = await spawnNode()
    const key = JSON.parse((await node.ok(['s3', 'key', 'create', '--json'])).stdout)
    const s3 = new S3Client({ ...key, id: key.accessKeyId, secret: key.secretAccessKey })
    await s3.send('PUT', '/app')
    for (const [key, [type, body]] of Object.entries(OBJECTS)) {
      await s3.send('PUT', `/app/${key}`, { body, headers: { 'content-type': type } })
    }
    const [picture, framed, archive] = Object.keys(OBJECTS).map((key) =>
      s3.presigned('GET', `/app/${key}`),
    )
    const html = `<img src="${picture}"><iframe src="${framed}"></iframe><a href="${archive}">save</a>`
    const app = createServer((_, response) =>
      response.setHeader('content-type', 'text/html').end(html),
    )
    await once(app.listen(0, '127.0.0.1'), 'listening')
    cleanUp(() => void app.close())

    const { page } = await openPage(`http://localhost:${(app.address() as AddressInfo).port}`)
    expect(await page.locator('img').evaluate((img: HTMLImageElement) => img.naturalWidth)).toBe(7)
    expect(await page.frameLocator('iframe').locator('body').innerText()).toBe('inert')
    const [download] = await Promise.all([page.waitForEvent('download'), page.click('a')])
    expect(readFileSync(await download.path(), 'utf8')).toBe('some bytes')
  },
)
