// @module-tag full
/** The web app on a node that has no quorum. */
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { closeBrowser, hasBrowser, openDrive, openPage, putFiles, row } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)(
  'without a quorum, the drive shows its files, and no link has "ended"',
  async () => {
    const [node, other] = await Promise.all([spawnNode(), spawnNode()])
    await other.ok([
      'cluster',
      'join',
      '--full-time',
      (await node.ok(['cluster', 'invite'])).stdout.trim(),
    ])
    await eventually('both vote', async () => {
      const { members } = JSON.parse((await node.ok(['cluster', 'status', '--json'])).stdout)
      return members.every(({ role }: { role: string }) => role === 'voter')
    })
    await node.ok(['mkdir', '/photos'])
    await putFiles(node, { '/photos/a.txt': 'a', '/plan.txt': 'b' })
    const link = /\S+#share=\S+/.exec((await node.ok(['share', '/photos'])).stdout)![0]
    await other.kill()

    const { page } = await openDrive({ node })
    await page.getByText('This may be out of date.').waitFor()
    await row(page, 'plan.txt').waitFor()

    await page.route('**/ListPath', (route) => route.fulfill({ status: 503, body: '{}' }))
    await page.reload()
    await page.getByText('This can’t be loaded right now').waitFor()
    const details = page.getByRole('complementary', { name: 'Details' })
    if (!(await details.isVisible()))
      await page.getByRole('button', { name: 'Details', exact: true }).click()
    expect(await details.textContent()).not.toContain('Empty')

    const guest = (await openPage(link)).page
    await guest.getByText('a.txt').first().waitFor()
    await guest.getByText('This may be out of date').waitFor()
    const stranger = (await openPage(link.replace(/dps_\w{10}/, 'dps_0123456789'))).page
    await stranger.getByRole('heading', { name: 'This link can’t be opened right now.' }).waitFor()
  },
)
