// @module-tag full
/**
 * The pages about the system, with real nodes: one fails, and the others make the missing copies.
 */
import { afterAll, expect, test } from 'vitest'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { barriers, closeBrowser, hasBrowser, openAdvanced, openDrive, putFiles } from './browser.js'

afterAll(closeBrowser)

/** Nodes of one cluster, with these names. */
async function startCluster(zones: Record<string, string>): Promise<TestNode[]> {
  const env = {
    DPS_CLUSTER_SUSPECT_AFTER: '3s',
    DPS_CLUSTER_OFFLINE_AFTER: '5s',
    DPS_CLUSTER_REPAIR_AFTER: '1s',
  }
  const start = ([name, zone]: [string, string]) =>
    spawnNode({ flags: ['--name', name, '--zone', zone], env })
  const [first, ...others] = await Promise.all(Object.entries(zones).map(start))
  const uses = String(others.length)
  const invitation = await first!.ok(['cluster', 'invite', '--json', '--uses', uses])
  const { token } = JSON.parse(invitation.stdout)
  for (const other of others) await other.ok(['cluster', 'join', '--full-time', token])
  return [first!, ...others]
}

test.skipIf(!hasBrowser)('a node fails, and the others replace its copies', async () => {
  const zones = { attic: 'House', cellar: 'House', bench: 'Workshop', studio: 'Workshop' }
  const nodes = await startCluster(zones)
  const [attic] = nodes
  await putFiles(attic!, { '/a.txt': 'a', '/b.txt': 'b' })
  const { page, errors } = await openDrive({ node: attic! })
  await page.getByRole('link', { name: /can tolerate the loss of/ }).click()
  await page
    .getByRole('heading', { name: /^The drive can tolerate the loss of 1 machine/ })
    .waitFor()
  const card = page.getByRole('link', { name: 'studio' })
  await card.getByText('disk 1').waitFor()
  await attic!.ok(['status'])
  await page.getByRole('row', { name: /^Versions and trash/ }).waitFor()
  expect(await barriers(page)).toEqual([])

  await card.click()
  await page.getByText('No files would be lost, and the drive would keep working.').waitFor()
  await page.getByLabel('all nodes in Workshop').click()
  // The rest depends on which nodes have the copies and the votes.
  await page.getByText(/^No files would be lost/).waitFor()
  expect(await barriers(page)).toEqual([])
  await page.getByRole('textbox', { name: 'Name' }).fill('loft')
  await page.getByRole('button', { name: 'Save' }).click()
  await page.getByRole('heading', { name: 'loft' }).waitFor()
  await page.getByRole('textbox', { name: 'Name' }).fill('studio')
  await page.getByRole('button', { name: 'Save' }).click()
  await page.getByRole('heading', { name: 'studio' }).waitFor()

  // The drill is long enough for the others to notice it, and shorter than the usual two minutes.
  await page.route('**/dps.api.v1.MonitorService/RunDrill', (route) =>
    route.continue({ postData: { ...route.request().postDataJSON(), durationMs: 15_000 } }),
  )
  await page.getByLabel('studio alone').click()
  await page.getByRole('button', { name: 'Take studio offline' }).click()
  await page.getByText('The other nodes have detected the failure').waitFor()
  expect(await barriers(page)).toEqual([])
  // The drive remains usable in the meantime.
  await putFiles(attic!, { '/c.txt': 'c' })
  await openAdvanced(page, 'History')
  await page.getByRole('button', { name: 'Save current state' }).click()
  await page.getByRole('rowheader', { name: '1', exact: true }).waitFor()
  await page.getByRole('button', { name: 'Verify' }).click()
  await page.getByText(/(block is|blocks are) intact/).waitFor()
  expect(await barriers(page)).toEqual([])
  await openAdvanced(page, 'Policies')
  await page.getByRole('textbox', { name: 'Name' }).fill('photos')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByRole('button', { name: 'Remove photos' }).click()
  await page.getByRole('button', { name: 'Remove photos' }).waitFor({ state: 'detached' })
  expect(await barriers(page)).toEqual([])
  await page.getByRole('link', { name: 'Overview' }).click()
  await card.click()
  await page.getByText('studio is back. The drill is over.').waitFor()
  await page.getByRole('button', { name: 'Take studio offline' }).waitFor()
  await openAdvanced(page, 'Healing')
  await page.getByRole('button', { name: 'Check everything now' }).click()
  await page.getByText('No damage was found on this node').waitFor()
  expect(await barriers(page)).toEqual([])
  await page.getByRole('link', { name: 'Overview' }).click()

  await nodes[3]!.kill()
  await card.getByText('offline since').waitFor()
  await page.getByText('studio is offline or unreachable').waitFor()
  await page.getByText('1 of 4 nodes offline').waitFor()
  await openAdvanced(page, 'Healing')
  await page.getByText('All files are fully replicated').waitFor()
  await page.getByRole('link', { name: 'Nodes' }).click()
  await page.getByRole('row', { name: 'studio' }).getByText('offline since').waitFor()
  expect(await barriers(page)).toEqual([])
  expect(errors).toEqual([])
})

test.skipIf(!hasBrowser)(
  'most nodes are permanently lost, and the last one continues',
  async () => {
    const nodes = await startCluster({ attic: '', cellar: '', bench: '' })
    await putFiles(nodes[0]!, { '/a.txt': 'a' })
    // A node becomes a voter only some time after it has joined.
    await eventually('all three nodes vote', async () => {
      const { stdout } = await nodes[0]!.ok(['node', 'ls', '--json'])
      return jsonLines<{ role: string }>(stdout).every(({ role }) => role === 'voter')
    })
    const before = (await openDrive({ node: nodes[0]! })).page
    await before.getByRole('link', { name: 'Settings' }).click()
    await before.getByText('The drive doesn’t depend on any single node.').waitFor()
    await before.close()
    await nodes[1]!.kill()
    await nodes[2]!.kill()
    const { page } = await openDrive({ node: nodes[0]! })
    await page.evaluate(() => {
      location.hash = '#system'
    })
    await page.getByRole('link', { name: 'What to do' }).click()
    await page.getByText('It needs 2 of its 3 voting nodes online, but has only 1').waitFor()
    await page
      .getByRole('listitem')
      .filter({ hasText: 'cellar' })
      .getByText('offline since')
      .waitFor()
    await page.getByRole('button', { name: 'Check what would happen' }).click()
    await page.getByText('Nodes to be removed: ').waitFor()
    expect(await barriers(page)).toEqual([])
    const go = page.getByRole('button', { name: 'Continue without them' })
    expect(await go.isDisabled()).toBe(true)
    await page.getByRole('checkbox').check()
    await go.click()
    await page
      .getByRole('heading', { name: 'Your files are stored on this machine only' })
      .waitFor()
    await putFiles(nodes[0]!, { '/b.txt': 'b' })
  },
)
