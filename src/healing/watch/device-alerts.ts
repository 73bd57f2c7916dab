/**
 * Alerts about devices, and about the folders that nodes sync themselves. Because a device may be
 * stolen, an alert includes no text supplied by the device other than its name, and a device is
 * grouped into one alert with the devices that it has added.
 */
import { DAY_MS, isOlderVersion, plural } from '../../base/index.js'
import type { WatchedDevice } from '../../metadata/index.js'
import type { Metrics } from '../../observability/index.js'
import type { Alert } from './watched-cluster.js'

const ID_PREFIX = 'sync/'
const SILENT_MS = 7 * DAY_MS

interface DeviceTrouble {
  has(device: WatchedDevice): boolean
  message(who: string): string
  hint(device: WatchedDevice): string
}

const seeWhy = ({ name }: WatchedDevice) => `to see why, run on ${name}: dps-node sync status`

const TROUBLES: Record<string, DeviceTrouble> = {
  asking: {
    has: ({ pairs }) => pairs.some(({ state }) => state === 'asking'),
    message: (who) => `Sync on ${who} is waiting for your decision`,
    hint: ({ name }) => `open Devices in the web app, or run on ${name}: dps-node sync status`,
  },
  stopped: {
    has: ({ pairs }) => pairs.some(({ state }) => state === 'stopped'),
    message: (who) => `Sync on ${who} has stopped`,
    hint: seeWhy,
  },
  problems: {
    has: ({ pairs }) => pairs.some(({ problems }) => problems > 0),
    message: (who) => `Some files on ${who} can't be synced`,
    hint: seeWhy,
  },
  conflicts: {
    has: ({ pairs }) => pairs.some(({ conflicts }) => conflicts > 0),
    message: (who) => `There are sync conflicts on ${who}`,
    hint: ({ name }) => `open Conflicts in the web app, or run on ${name}: dps-node sync conflicts`,
  },
  silent: {
    has: ({ silentMs }) => silentMs >= SILENT_MS,
    message: (who) => `No contact with ${who} for a week`,
    hint: ({ id }) => `start sync or the app on the device, or remove it: dps-node device rm ${id}`,
  },
}

/**
 * Returns the alerts about devices. All of them are warnings, because a problem on a laptop does
 * not make a node unhealthy.
 *
 * @param newestVersion the newest program version among the members
 */
export function deviceAlerts(devices: readonly WatchedDevice[], newestVersion = ''): Alert[] {
  const outdated: DeviceTrouble = {
    has: ({ version }) => isOlderVersion(version, newestVersion),
    message: (who) => `An older version of dps-node is running on ${who}`,
    hint: () => 'update it; see docs/how-to/update.md',
  }
  return Object.entries({ ...TROUBLES, outdated }).flatMap(([reason, { has, message, hint }]) => {
    const families = new Map<string, WatchedDevice[]>()
    for (const device of devices.filter(has)) {
      if (!families.get(device.firstId)?.push(device)) families.set(device.firstId, [device])
    }
    return [...families].map(([firstId, [device, ...others]]): Alert => {
      const { name, user } = device!
      const more = others.length > 0 ? ` and ${plural(others.length, 'other device')}` : ''
      return {
        id: `${ID_PREFIX}${reason}/${firstId}`,
        level: 'warning',
        message: message(`${name}${user && ` (${user})`}${more}`),
        hint: hint(device!),
        node: '',
      }
    })
  })
}

/** Checks whether an alert is about a device or a synced folder. */
export function isDeviceAlert({ id }: Pick<Alert, 'id'>): boolean {
  return id.startsWith(ID_PREFIX)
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
      for (const [reason, { has }] of Object.entries(TROUBLES))
        gauge.set({ reason }, all.filter(has).length)
    },
  })
}
