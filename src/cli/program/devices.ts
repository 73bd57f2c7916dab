/** Defines the `device` subcommands. */
import { durationArgument } from '../options.js'
import { repeated, showPastOfPath } from './access.js'
import type { Build } from './build.js'

/**
 * Registers the `device` subcommands, which invite, list and remove devices, and connect or
 * disconnect this computer as a device.
 */
export function addDeviceCommands({ act, leaf, group }: Build): void {
  const device = group(
    'device',
    'manage computers that use the drive without being cluster members',
    'device ls',
  )
  const devices = async () => await import('../device/devices.js')
  const pairing = async () => await import('../node/device-pairing.js')
  act(
    leaf(
      device,
      'invite',
      'print a code that lets one computer join as a device',
      'device invite --name laptop --path /documents',
    )
      .option('--name <name>', 'name of the device (default: its host name)')
      .option(
        '--path <path>',
        'limit access to this folder; may be repeated; / is the whole drive, which is the default until there are other users',
        repeated,
      )
      .option('--read-only', 'allow only read access')
      .addOption(showPastOfPath())
      .option('--user <name>', 'assign the device to this user, limiting it to their permissions')
      .option(
        '--ttl <duration>',
        'how long the code is valid (default: 1h)',
        durationArgument('--ttl'),
      ),
    async () => (await devices()).deviceInvite,
  )
  act(
    leaf(
      device,
      'join <code>',
      'connect this computer to a drive as a device; "-" reads the code from stdin',
      'device join dpsdevice1…',
    )
      .option(
        '--name <name>',
        'name of this device (default: the name in the invitation, or the host name)',
      )
      .option('--force', "join even if this computer's own node has files; they remain on disk"),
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
      'remove a device or invitation by name or id, and revoke its access immediately',
      'device rm laptop',
    ),
    async () => (await devices()).deviceRemove,
  )
  act(
    leaf(
      device,
      'leave',
      'disconnect this device from the drive and stop it; local files are kept',
      'device leave',
    ).option('--force', 'leave even if the drive is unreachable'),
    async () => (await pairing()).deviceLeave,
  )
}
