/** Implements `status` on a device. */
import type { DeviceStatus } from '../../paired-device/index.js'
import type { CommandContext } from '../api/context.js'
import { humanTime, shown } from '../output/format.js'
import { showPairs } from '../sync/rows.js'
import { askDevice } from './control.js'

/**
 * Prints the device's connection state and synced folders. Returns exit code 0 even if the device
 * is offline, and 12 if it has been removed from the cluster.
 */
export async function deviceStatus(context: CommandContext): Promise<number> {
  const { signal } = context
  const found = await context.findNode()
  // Make the daemon refresh its sync states first, so that its status response is up to date.
  if (found && context.json) {
    const { pairFilesOf } = await import('../sync/select.js')
    const { probeDaemon } = await import('../sync/status.js')
    await probeDaemon(pairFilesOf(context))
  }
  const running =
    found?.isDevice === true
      ? ((await askDevice(found, 'GET /status', { signal })) as DeviceStatus)
      : undefined
  // An offline daemon retries only occasionally, so try to connect from this command instead.
  const link = running?.node ? running : await linkStatus(context)
  const { name, id, clusterId, node, relay, hasQuorum, error } = link
  const { uptimeMs = null, pairs = [], web } = running ?? {}
  const isRemoved = error?.code === 'UNAUTHENTICATED'
  const state = node !== null ? 'connected' : isRemoved ? 'removed' : 'offline'
  if (context.json) {
    const connection = { state, node, relay, hasQuorum, error }
    const run = {
      running: running !== undefined,
      uptimeMs,
      pairs,
      web: web ?? { url: null, error: null },
    }
    context.value({ device: name, id, clusterId, ...connection, ...run })
  } else {
    const row = (label: string, text: string) => context.line(`${label.padEnd(11)}${text}`)
    const stopped = context.hint('not running; start it with: dps-node')
    row('Device', `${shown(name)}, ${uptimeMs === null ? stopped : `up ${humanTime(uptimeMs)}`}`)
    row('Cluster', shown(clusterId))
    if (node === null) {
      row('Node', `${state}: ${shown(error?.message ?? '')}; ${context.hint(error?.hint ?? '')}`)
    } else {
      const through = relay === null ? '' : `, through ${shown(relay)}`
      const quorum = hasQuorum ? '' : '; too few machines are online, so the drive is read-only'
      row('Node', `connected to ${shown(node)}${through}${quorum}`)
    }
    if (web?.url) row('Web', `${web.url}, for the web app and WebDAV`)
    else if (web?.error) row('Web', `${shown(web.error.message)}; ${context.hint(web.error.hint)}`)
    await showPairs(context)
  }
  return isRemoved ? 12 : 0
}

async function linkStatus(context: CommandContext) {
  const link = await context.deviceLink()
  await link.connect().catch(() => {})
  context.signal.throwIfAborted()
  return link.status()
}
