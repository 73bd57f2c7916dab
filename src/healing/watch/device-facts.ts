/**
 * Facts about devices, and about the folders that nodes sync themselves. Because a device may be
 * stolen, a fact includes no text supplied by the device other than its name, and a device is
 * grouped into one fact with the devices that it has added.
 */
import { DAY_MS, isOlderVersion, newestVersion } from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import type { WatchedDevice } from '../../metadata/index.js'
import type { Metrics } from '../../observability/index.js'

const SILENT_MS = 7 * DAY_MS

const TROUBLES = {
  asking: ({ pairs }) => pairs.some(({ state }) => state === 'asking'),
  stopped: ({ pairs }) => pairs.some(({ state }) => state === 'stopped'),
  problems: ({ pairs }) => pairs.some(({ problems }) => problems > 0),
  conflicts: ({ pairs }) => pairs.some(({ conflicts }) => conflicts > 0),
  silent: ({ silentMs }) => silentMs >= SILENT_MS,
} satisfies Record<string, (device: WatchedDevice) => boolean>

/**
 * Returns the facts about devices.
 * @param nodes the machines, with whose versions the devices are compared
 */
export function deviceFacts(
  devices: readonly WatchedDevice[],
  nodes: readonly { version: string }[] = [],
): Fact[] {
  const newest = newestVersion(nodes)
  const outdated = ({ version }: WatchedDevice) => isOlderVersion(version, newest)
  const checks = { ...TROUBLES, outdated }
  return (Object.keys(checks) as (keyof typeof checks)[]).flatMap((reason) => {
    const families = new Map<string, WatchedDevice[]>()
    for (const device of devices.filter(checks[reason])) {
      if (!families.get(device.firstId)?.push(device)) families.set(device.firstId, [device])
    }
    return [...families].map(([subject, [device, ...others]]): Fact => {
      const { id: deviceId, name, user } = device!
      return { code: `sync-${reason}`, subject, deviceId, name, user, others: others.length }
    })
  })
}

/** Registers the gauge that counts the devices needing attention, labelled by reason. */
export function measureDevices(
  metrics: Pick<Metrics, 'gauge'>,
  devices: () => readonly WatchedDevice[],
): void {
  metrics.gauge({
    name: 'dps_devices_needing_attention',
    help: 'Number of devices and syncing nodes that need attention, by reason.',
    labelNames: ['reason'],
    collect: (gauge) => {
      const all = devices()
      for (const [reason, has] of Object.entries(TROUBLES))
        gauge.set({ reason }, all.filter(has).length)
    },
  })
}
