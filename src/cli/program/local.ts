/** Defines the `web`, `mount`, `umount`, `service` and `demo` commands. */
import { Option } from 'commander'
import { durationArgument, momentArgument, sizeArgument, wholeNumber } from '../options.js'
import type { Build } from './build.js'

/**
 * Registers the commands that act on this machine: `web`, `mount`, `umount`, `service` and `demo`.
 */
export function addLocalCommands({ program, act, leaf, group }: Build): void {
  act(
    leaf(program, 'web', 'open the web app in a browser and log in', 'web')
      .option('--print', 'print a single-use login link instead of opening a browser')
      .option('--lan', 'allow access from the local network from now on, and print a QR code')
      .option('--no-lan', 'turn off access from the local network'),
    async () => (await import('../node/web.js')).web,
  )
  const mounts = async () => await import('../node/mount.js')
  act(
    leaf(
      program,
      'mount [folder]',
      'mount the drive as a local folder (Linux, FUSE); "mount ls" lists the mounts',
      'mount /mnt/dps',
    )
      .option('--path <path>', 'mount only this folder of the drive (default: /)')
      .option('--read-only', 'mount read-only')
      .option(
        '--at <moment>',
        'show the files as they were at a history block or time',
        momentArgument,
      )
      .option(
        '--allow-other',
        'let other users of this machine access the mount, subject to file permissions',
      )
      .option('--uid <user>', 'show all files as owned by this user (name or ID)')
      .option('--gid <group>', 'show all files as owned by this group (name or ID)')
      .option(
        '--options <list>',
        'options of mount(8), separated by commas: noexec, noatime, nodiratime, nosymfollow, sync',
      )
      .option('--inotify', 'let programs that watch folders see changes made outside this mount')
      .option(
        '--link-as-copy',
        'when a program creates a hard link, make a copy that shares the content instead of failing',
      )
      .option(
        '--cache <size>',
        'size of the in-memory file cache (default: 256MiB)',
        sizeArgument('--cache'),
      )
      .option(
        '--consistency <kind>',
        'close: changes by others appear once they close the file; strict: check with the cluster on every access (default: close)',
      )
      .option(
        '--timeout <duration>',
        "how long programs wait while the drive can't be reached, before they get an error (default: 2m)",
        durationArgument('--timeout'),
      )
      .option('--wait', 'wait up to two minutes for the node to start; useful at boot')
      .option(
        '--reload',
        'after an update, switch this mount to the new version without unmounting',
      )
      .addOption(new Option('--serve <options>').hideHelp())
      .addOption(new Option('--check').hideHelp()),
    async () => (await mounts()).mount,
  )
  act(
    leaf(program, 'umount <folder>', 'unmount the drive', 'umount /mnt/dps').option(
      '--lazy',
      'unmount even if programs are using it; their open files remain usable',
    ),
    async () => (await mounts()).umount,
  )
  const service = group(
    'service',
    'start the node or device automatically, using systemd, launchd or the Task Scheduler',
    'service install',
  )
  const services = async () => await import('../service/service.js')
  const system = [
    '--system',
    'use a system-wide service instead of a per-user one; requires Linux and root',
  ] as const
  act(
    leaf(
      service,
      'install',
      'install the service and start it now and at every boot (on macOS and Windows, at every login)',
      'service install',
    ).option(...system),
    async () => (await services()).serviceInstall,
  )
  act(
    leaf(
      service,
      'remove',
      'stop and uninstall the service; your data is kept',
      'service remove',
    ).option(...system),
    async () => (await services()).serviceRemove,
  )
  act(
    leaf(
      program,
      'demo',
      'take a tour of the DHT, Raft and the history with temporary peers on this machine, which then keep running until Ctrl-C',
      'demo --exit',
    )
      .option('--exit', 'exit after the tour')
      .option('--nodes <n>', 'number of peers (default: 3)', wholeNumber('--nodes', 3, 9)),
    async () => (await import('../demo/demo.js')).demo,
  )
}
