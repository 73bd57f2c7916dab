/** Defines the `device` subcommands. */
import { durationArgument } from '../options.js'
import { repeated } from './access.js'
import type { Build } from './build.js'

/**
 * Registers the `device` subcommands, which invite, list and remove devices, and let this computer
 * join or leave as one.
 */
export function addDeviceCommands({ act, leaf, group }: Build): void {
  const device = group('device', 'computers that use the drive, and are no members', 'device ls')
  const devices = async () => await import('../device/devices.js')
  const pairing = async () => await import('../node/device-pairing.js')
  act(
    leaf(
      device,
      'invite',
      'print a code with which one computer becomes a device',
      'device invite --name laptop --path /documents',
    )
      .option('--name <name>', 'name of the device (default: its host name)')
      .option('--path <path>', 'only this folder; may be repeated (default: everything)', repeated)
      .option('--read-only', 'the device can change nothing')
      .option('--user <name>', 'the device belongs to this person, and has at most their rights')
      .option(
        '--ttl <duration>',
        'the code expires after this time (default: 1h)',
        durationArgument('--ttl'),
      ),
    async () => (await devices()).deviceInvite,
  )
  act(
    leaf(
      device,
      'join <code>',
      'make this computer a device of a drive; "-" reads the code from stdin',
      'device join dpsdevice1…',
    )
      .option('--name <name>', 'name of this device (default: as invited, or the host name)')
      .option('--force', 'also if the node of this computer has files; they stay on the disk'),
    async () => (await pairing()).deviceJoin,
  )
  act(
    leaf(device, 'ls', 'list the devices with their state and last contact', 'device ls'),
    async () => (await devices()).deviceList,
  )
  act(
    leaf(
      device,
      'rm <device>',
      'remove a device or an invitation, by name or id; its token ends at once',
      'device rm laptop',
    ),
    async () => (await devices()).deviceRemove,
  )
  act(
    leaf(
      device,
      'leave',
      'end the token of this device, and stop it; its files stay',
      'device leave',
    ).option('--force', 'also if no node answers'),
    async () => (await pairing()).deviceLeave,
  )
}
