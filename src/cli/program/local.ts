/** Defines the `web`, `mount`, `umount`, `service` and `demo` commands. */
import { Option } from 'commander'
import { momentArgument, sizeArgument, wholeNumber } from '../options.js'
import type { Build } from './build.js'

/**
 * Registers the commands that act on this machine: `web`, `mount`, `umount`, `service` and `demo`.
 */
export function addLocalCommands({ program, act, leaf, group }: Build): void {
  act(
    leaf(program, 'web', 'open the web app in a browser, logged in', 'web')
      .option('--print', 'only print the address; it works once')
      .option('--lan', 'open the drive to the local network, from now on; prints a QR code')
      .option('--no-lan', 'close it again'),
    async () => (await import('../node/web.js')).web,
  )
  const mounts = async () => await import('../node/mount.js')
  act(
    leaf(
      program,
      'mount [folder]',
      'show the files of the cluster in a local folder (Linux, FUSE); "ls" lists the mounts',
      'mount /mnt/dps',
    )
      .option('--path <path>', 'show only this folder of the cluster (default: /)')
      .option('--read-only', 'refuse all changes')
      .option('--at <moment>', 'show the files as they were: a block, or a time', momentArgument)
      .option('--allow-other', 'other users of this machine may use it too; checks permissions')
      .option(
        '--cache <size>',
        'memory for parts of files (default: 256MiB)',
        sizeArgument('--cache'),
      )
      .option(
        '--consistency <kind>',
        'close: see what others have closed; strict: ask the cluster at each access (default: close)',
      )
      .option('--wait', 'wait for the node, for up to two minutes; for the start of the machine')
      .addOption(new Option('--serve <options>').hideHelp()),
    async () => (await mounts()).mount,
  )
  act(
    leaf(program, 'umount <folder>', 'end a mount', 'umount /mnt/dps').option(
      '--lazy',
      'also while programs use it; their open files stay usable',
    ),
    async () => (await mounts()).umount,
  )
  const service = group(
    'service',
    'start the node or device by itself: with systemd, launchd or the Task Scheduler',
    'service install',
  )
  const services = async () => await import('../service/service.js')
  const system = [
    '--system',
    'the service of the whole machine instead of this user; needs Linux and root',
  ] as const
  act(
    leaf(
      service,
      'install',
      'start it now, and at every start of this machine (macOS, Windows: at every login)',
      'service install',
    ).option(...system),
    async () => (await services()).serviceInstall,
  )
  act(
    leaf(
      service,
      'remove',
      'stop it, and no longer start it by itself; the data stays',
      'service remove',
    ).option(...system),
    async () => (await services()).serviceRemove,
  )
  act(
    leaf(
      program,
      'demo',
      'start a cluster on this machine to try things out; Ctrl-C deletes it',
      'demo --nodes 5',
    ).option('--nodes <n>', 'how many nodes (default: 3)', wholeNumber('--nodes', 1, 9)),
    async () => (await import('../node/demo.js')).demo,
  )
}
