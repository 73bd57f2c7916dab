/** Defines the `policy`, `node`, `scrub`, `disk`, `rebalance`, `repair` and `salvage` commands. */

import {
  durationArgument,
  erasureArgument,
  nodeKindOptions,
  removalOptions,
  sizeArgument,
  versionOption,
  wholeNumber,
} from '../options.js'
import type { Build } from './build.js'

/**
 * Registers the commands that manage redundancy and storage: `policy`, `node`, `scrub`, `disk`,
 * `rebalance`, `repair` and `salvage`.
 */
export function addDurabilityCommands({ program, act, leaf, group }: Build): void {
  const durability = async () => await import('../cluster/durability.js')
  const policy = group('policy', 'how files are stored: copies or erasure coding', 'policy ls')
  const policies = async () => await import('../cluster/policies.js')
  act(
    leaf(
      policy,
      'ls',
      'list the policies: copies or an erasure code, how many nodes may fail, and how much the nodes can store with it',
      'policy ls',
    ),
    async () => (await policies()).policyList,
  )
  act(
    leaf(policy, 'show <name>', 'show a policy', 'policy show photos'),
    async () => (await policies()).policyShow,
  )
  act(
    leaf(
      policy,
      'set <name>',
      'create or change a policy; files that have it already are then stored in the new way',
      'policy set photos --erasure 4+2',
    )
      .option('--replicas <n>', 'the number of copies', wholeNumber('--replicas', 1, 9))
      .option(
        '--erasure <k+m>',
        'an erasure code from 2+1 to 16+4: any M of K+M nodes may fail',
        erasureArgument,
      )
      .option(
        '--min-copies <n>',
        "a put fails if it can't make so many copies (default: it makes 2 if it can)",
        wholeNumber('--min-copies', 1, 9),
      )
      .option(
        '--zones <n>',
        'spread the copies evenly over this many zones',
        wholeNumber('--zones', 1, 20),
      )
      .option(
        '--cold-after <duration>',
        'keep files that nobody has read for this long only in a vault',
        durationArgument('--cold-after'),
      )
      .option('--vault <name>', 'the vault for cold files')
      .option('--keep-local', 'never move the files to the overflow vault')
      .option('--announce', 'announce the files to the swarm: everybody may read them'),
    async () => (await policies()).policySet,
  )
  act(
    leaf(
      policy,
      'apply <path> <name>',
      'set the policy of a file, or of a folder and everything below it without a policy of its own; "default" is the policy of the folder above',
      'policy apply /photos 4+2',
    ).addOption(versionOption('<path>')),
    async () => (await policies()).policyApply,
  )
  act(
    leaf(policy, 'rm <name>', 'remove a policy that no file has', 'policy rm photos'),
    async () => (await policies()).policyRemove,
  )
  const node = group('node', 'the nodes that keep the files of the cluster', 'node ls')
  act(
    leaf(node, 'ls', 'list the nodes with their disk space', 'node ls'),
    async () => (await durability()).nodeList,
  )
  act(
    leaf(
      node,
      'drain <node>',
      'move the files of the cluster from a node to others, and wait until nothing is left; it gets no new ones',
      'node drain nas',
    ),
    async () => (await durability()).nodeDrain,
  )
  act(
    leaf(node, 'undrain <node>', 'let a drained node get files again', 'node undrain nas'),
    async () => (await durability()).nodeUndrain,
  )
  act(
    removalOptions(
      leaf(
        node,
        'remove <node>',
        'the way to remove a machine, running or dead: copies its files to the others first',
        'node remove nas',
      ),
    ).option('--force', 'do not ask, also if files that only this node has cannot be moved'),
    async () => (await durability()).nodeRemove,
  )
  act(
    leaf(
      node,
      'what-if [node...]',
      'show what would happen if these nodes failed at the same time; nothing really happens',
      'node what-if nas',
    )
      .option('--zone <zone>', 'all nodes of this zone fail')
      .option('--disk <id>', 'this disk fails (an id from "disk ls", or its beginning)')
      .option(
        '--add <size>',
        'instead, show how much room another disk in the named node would bring, or a new node of this size',
        sizeArgument('--add'),
      ),
    async () => (await import('../cluster/what-if.js')).nodeWhatIf,
  )
  act(
    leaf(
      node,
      'drill <node>',
      'let a node act as if it had failed, for a short time; refused while this is dangerous',
      'node drill nas --for 5m',
    ).option(
      '--for <duration>',
      'it comes back after this time, at most 10m (default: 2m)',
      durationArgument('--for'),
    ),
    async () => (await import('../cluster/what-if.js')).nodeDrill,
  )
  const set = leaf(
    node,
    'set <node>',
    'change what the cluster uses a node for, its name, its zone, or the space for files on it',
    'node set laptop --part-time',
  )
  act(
    nodeKindOptions(set)
      .option(
        '--zone <zone>',
        'failure zone (rack, building, site); "" for the one in its settings',
      )
      .option('--name <name>', 'name of the node; "" for the one in its settings'),
    async () => (await durability()).nodeSet,
  )
  const scrubs = async () => await import('../cluster/scrub.js')
  const scrub = group(
    'scrub',
    'the regular check of all chunks on this node for bit rot',
    'scrub status',
  )
  act(
    leaf(scrub, 'status', 'show how far the check is, and what it has found', 'scrub status'),
    async () => (await scrubs()).scrubStatus,
  )
  act(
    leaf(
      scrub,
      'run',
      'read all chunks now, and repair damaged ones from other nodes',
      'scrub run',
    ),
    async () => (await scrubs()).scrubRun,
  )
  act(
    leaf(scrub, 'pause', 'read nothing in the background until "scrub resume"', 'scrub pause'),
    async () => (await scrubs()).scrubPause,
  )
  act(
    leaf(scrub, 'resume', 'continue the check where it was paused', 'scrub resume'),
    async () => (await scrubs()).scrubResume,
  )
  const disk = group('disk', 'the disks of this node', 'disk ls')
  const disks = async () => await import('../cluster/disks.js')
  act(
    leaf(disk, 'ls', 'list the disks of this node with their space', 'disk ls'),
    async () => (await disks()).diskList,
  )
  act(
    leaf(
      disk,
      'add <dir>',
      'store files in an empty folder on another disk too',
      'disk add /mnt/big/dps --capacity 500G',
    ).option(
      '--capacity <size>',
      'use at most so much of the disk (default: all of it)',
      sizeArgument('--capacity'),
    ),
    async () => (await disks()).diskAdd,
  )
  act(
    leaf(
      disk,
      'protect [dirs...]',
      'survive the loss of any one disk, with these empty folders and the disks that were added',
      'disk protect /mnt/a/dps /mnt/b/dps',
    ),
    async () => (await disks()).diskProtect,
  )
  act(
    leaf(
      disk,
      'restore <dirs...>',
      'after the system disk was lost: give a fresh installation the drive on these protected disks',
      'disk restore /mnt/a/dps /mnt/b/dps',
    ).option('--force', 'continue even if other disks or machines are missing too'),
    async () => (await import('../node/restore-disks.js')).diskRestore,
  )
  act(
    leaf(
      disk,
      'retire <disk>',
      'move everything on a disk to the other disks of this node, and stop using it',
      'disk retire /mnt/old/dps',
    ).option('--force', "do not ask if the disk can't be read"),
    async () => (await disks()).diskRetire,
  )
  const balances = async () => await import('../cluster/balance.js')
  const rebalance = group(
    'rebalance',
    'how evenly files are spread over the nodes',
    'rebalance status',
  )
  act(
    leaf(
      rebalance,
      'status',
      'show how full the nodes are, and how much still moves to emptier ones',
      'rebalance status',
    ),
    async () => (await balances()).balanceStatus,
  )
  act(
    leaf(
      rebalance,
      'run',
      'move files until all nodes are about equally full; large differences disappear by themselves, slowly',
      'rebalance run',
    ),
    async () => (await balances()).balanceRun,
  )
  const repair = group('repair', 'missing copies and lost files', 'repair status')
  act(
    leaf(
      repair,
      'status',
      'show how many nodes may fail, and how much must still be copied',
      'repair status',
    ),
    async () => (await durability()).repairStatus,
  )
  const lostFiles = async () => await import('../content/lost-files.js')
  act(
    leaf(
      repair,
      'ls [path]',
      "list the files that are lost, that can't be read now, or that have no copy to spare",
      'repair ls /photos',
    ),
    async () => (await lostFiles()).repairList,
  )
  act(
    leaf(
      repair,
      'give-up [path]',
      'move lost files to the trash; lists them and asks first',
      'repair give-up /photos',
    )
      .option('--unavailable', 'also files whose nodes are away, and may return')
      .option('--force', "don't ask"),
    async () => (await lostFiles()).repairGiveUp,
  )
  act(
    leaf(
      program,
      'salvage <dir...>',
      'write the files of a cluster from the disks of dead nodes, with no node running; can be repeated',
      'salvage /mnt/disk-a/.dps /mnt/disk-b/.dps --to rescued',
    ).requiredOption('--to <out>', 'the folder to write to'),
    async () => (await import('../content/salvage.js')).salvage,
    // Lenient, because `salvage` needs no settings and a corrupt `config.toml` must not prevent it
    // from running.
    true,
  )
}
