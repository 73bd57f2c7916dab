/** Defines the `policy`, `node`, `scrub`, `disk`, `rebalance`, `repair`, `recover` and `salvage` commands. */

import {
  durationArgument,
  erasureArgument,
  nodeKindOptions,
  removalOptions,
  sizeArgument,
  versionOption,
  wholeNumber,
  YES,
} from '../options.js'
import type { Build } from './build.js'
import { withStore } from './vault.js'

/**
 * Registers the commands that manage redundancy and storage: `policy`, `node`, `scrub`, `disk`,
 * `rebalance`, `repair`, `recover` and `salvage`.
 */
export function addDurabilityCommands({ program, act, leaf, group }: Build): void {
  const durability = async () => await import('../cluster/durability.js')
  const policy = group(
    'policy',
    'choose how files are stored: copies or erasure coding',
    'policy ls',
  )
  const policies = async () => await import('../cluster/policies.js')
  act(
    leaf(
      policy,
      'ls',
      'list the policies with their copies or erasure code, the failures they tolerate, and their usable capacity',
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
      'create or change a policy; files that already use it are converted',
      'policy set photos --erasure 4+2',
    )
      .option('--replicas <n>', 'the number of copies', wholeNumber('--replicas', 1, 9))
      .option(
        '--erasure <k+m>',
        'an erasure code from 2+1 to 16+4, which tolerates the loss of any M of K+M nodes',
        erasureArgument,
      )
      .option(
        '--min-copies <n>',
        "fail a write if it can't make this many copies (default: make 2 if possible)",
        wholeNumber('--min-copies', 1, 9),
      )
      .option(
        '--zones <n>',
        'spread the copies evenly over this many zones',
        wholeNumber('--zones', 1, 20),
      )
      .option(
        '--cold-after <duration>',
        'move files to cold storage in a vault when they have not been read for this long',
        durationArgument('--cold-after'),
      )
      .option('--vault <name>', 'the vault to use for cold storage')
      .option('--keep-local', 'never move the files to the overflow vault')
      .option('--announce', 'announce the files to the swarm, so that anyone can read them')
      .option('--yes', YES),
    async () => (await policies()).policySet,
  )
  act(
    leaf(
      policy,
      'apply <path> <name>',
      'set the policy of a file, or of a folder and everything in it that has no policy of its own; "default" inherits from the parent folder',
      'policy apply /photos 4+2',
    )
      .addOption(versionOption('<path>'))
      .option('--yes', YES),
    async () => (await policies()).policyApply,
  )
  act(
    leaf(policy, 'rm <name>', 'remove a policy that no file uses', 'policy rm photos').option(
      '--yes',
      YES,
    ),
    async () => (await policies()).policyRemove,
  )
  const node = group('node', "manage the nodes that store the cluster's files", 'node ls')
  act(
    leaf(node, 'ls', 'list the nodes with their disk space', 'node ls'),
    async () => (await durability()).nodeList,
  )
  act(
    leaf(
      node,
      'drain <node>',
      "move the cluster's files off a node and wait until it is empty; it receives no new files",
      'node drain nas',
    ).option('--yes', YES),
    async () => (await durability()).nodeDrain,
  )
  act(
    leaf(node, 'undrain <node>', 'let a drained node store files again', 'node undrain nas'),
    async () => (await durability()).nodeUndrain,
  )
  act(
    removalOptions(
      leaf(
        node,
        'remove <node>',
        'safely remove a running or dead machine, first copying its files to the others',
        'node remove nas',
      ),
    )
      .option(
        '--force',
        "don't ask for confirmation, even if files that exist only on this node can't be moved",
      )
      .option('--yes', YES),
    async () => (await durability()).nodeRemove,
  )
  act(
    leaf(
      node,
      'what-if [node...]',
      'simulate what would happen if these nodes failed at the same time',
      'node what-if nas',
    )
      .option('--zone <zone>', 'simulate the failure of every node in this zone')
      .option(
        '--disk <id>',
        'simulate the failure of this disk (an id from "disk ls", or a prefix of one)',
      )
      .option(
        '--add <size>',
        'instead, show how much capacity a disk of this size would add, in the given node or as a new node',
        sizeArgument('--add'),
      ),
    async () => (await import('../cluster/what-if.js')).nodeWhatIf,
  )
  act(
    leaf(
      node,
      'drill <node>',
      'make a node act as if it had failed, for a short time; refused if that would be unsafe',
      'node drill nas --for 5m',
    ).option(
      '--for <duration>',
      'how long the drill lasts, at most 10m (default: 2m)',
      durationArgument('--for'),
    ),
    async () => (await import('../cluster/what-if.js')).nodeDrill,
  )
  const set = leaf(
    node,
    'set <node>',
    "change a node's role, name, zone or storage limit",
    'node set laptop --part-time',
  )
  act(
    nodeKindOptions(set)
      .option(
        '--zone <zone>',
        'failure zone (rack, building, site); "" reverts to the zone in its settings',
      )
      .option('--name <name>', 'name of the node; "" reverts to the name in its settings')
      .option('--yes', YES),
    async () => (await durability()).nodeSet,
  )
  const scrubs = async () => await import('../cluster/scrub.js')
  const scrub = group(
    'scrub',
    "manage the periodic check of this node's chunks for bit rot",
    'scrub status',
  )
  act(
    leaf(scrub, 'status', 'show the progress and findings of the scrub', 'scrub status'),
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
    leaf(scrub, 'pause', 'pause the background scrub until "scrub resume"', 'scrub pause'),
    async () => (await scrubs()).scrubPause,
  )
  act(
    leaf(scrub, 'resume', 'resume the scrub where it was paused', 'scrub resume'),
    async () => (await scrubs()).scrubResume,
  )
  const disk = group('disk', "manage this node's disks", 'disk ls')
  const disks = async () => await import('../cluster/disks.js')
  act(
    leaf(disk, 'ls', "list this node's disks and their usage", 'disk ls'),
    async () => (await disks()).diskList,
  )
  act(
    leaf(
      disk,
      'add <dir>',
      'add storage space, using an empty folder on another disk',
      'disk add /mnt/big/dps --capacity 500G',
    ).option(
      '--capacity <size>',
      'use at most this much of the disk (default: all of it)',
      sizeArgument('--capacity'),
    ),
    async () => (await disks()).diskAdd,
  )
  act(
    leaf(
      disk,
      'protect [dirs...]',
      'protect against the loss of any one disk, using these empty folders and the disks already added',
      'disk protect /mnt/a/dps /mnt/b/dps',
    )
      .option('--dry-run', 'only show the layout, and the capacity before and after')
      .option('--force', "don't ask for confirmation"),
    async () => (await disks()).diskProtect,
  )
  act(
    leaf(
      disk,
      'restore <dirs...>',
      'for scripts: restore the drive from these protected disks onto a fresh installation; you normally want "recover" instead',
      'disk restore /mnt/a/dps /mnt/b/dps',
    ).option('--force', 'continue even if other disks or machines are also missing'),
    async () => (await import('../recover/restore-disks.js')).diskRestore,
  )
  act(
    leaf(
      disk,
      'retire <disk>',
      "move everything from a disk to this node's other disks, and stop using it",
      'disk retire /mnt/old/dps',
    )
      .option('--force', "don't ask for confirmation if files or pins can't be moved")
      .option('--yes', YES),
    async () => (await disks()).diskRetire,
  )
  const balances = async () => await import('../cluster/balance.js')
  const rebalance = group('rebalance', 'spread files evenly across the nodes', 'rebalance status')
  act(
    leaf(
      rebalance,
      'status',
      'show how full each node is, and how much data is left to move',
      'rebalance status',
    ),
    async () => (await balances()).balanceStatus,
  )
  act(
    leaf(
      rebalance,
      'run',
      'move files until all nodes are about equally full; large imbalances are also corrected slowly in the background',
      'rebalance run',
    ),
    async () => (await balances()).balanceRun,
  )
  const repair = group('repair', 'check for missing copies and lost files', 'repair status')
  act(
    leaf(
      repair,
      'status',
      'show how many node failures can be tolerated, and how much is left to copy',
      'repair status',
    ),
    async () => (await durability()).repairStatus,
  )
  const lostFiles = async () => await import('../content/lost-files.js')
  act(
    leaf(
      repair,
      'ls [path]',
      'list files that are lost, are currently unreadable, or have no redundancy',
      'repair ls /photos',
    ),
    async () => (await lostFiles()).repairList,
  )
  act(
    leaf(
      repair,
      'give-up [path]',
      'move lost files to the trash, after listing them and asking for confirmation',
      'repair give-up /photos',
    )
      .option('--unavailable', 'include files whose nodes are offline and may still return')
      .option('--force', "don't ask for confirmation"),
    async () => (await lostFiles()).repairGiveUp,
  )
  const recover = leaf(
    program,
    'recover [sources...]',
    'get the drive or its missing files back. The sources are folders of disks, old data directories, or a vault. Shows a plan and asks before it changes anything',
    'recover /mnt/a/dps /mnt/b/dps',
  )
    .option('--dry-run', 'only show the plan')
    .option('--force', 'carry out the plan without asking')
    .option('--restored', 'this machine was restored from a backup, a disk image or a snapshot')
    .option(
      '--continue-from <history>',
      'if histories have diverged, the one to continue from: "here", "elsewhere", or one of the sources',
    )
    .option(
      '--discard',
      'permanently delete the newer files that this machine has kept, instead of importing them',
    )
    .option(
      '--rehearse',
      'rebuild from the vault as a test, and leave the vault to the original drive',
    )
    .option('--allow-partial', "copy files even if they won't all fit")
  // Lenient, because a corrupt `config.toml` may be part of the trouble.
  act(withStore(recover), async () => (await import('../recover/recover.js')).recover, true)
  act(
    leaf(
      program,
      'salvage <dir...>',
      "extract a cluster's files from the disks of dead nodes; needs no running node, and is safe to run again",
      'salvage /mnt/disk-a/.dps /mnt/disk-b/.dps --to rescued',
    ).requiredOption('--to <out>', 'the folder to write to'),
    async () => (await import('../content/salvage.js')).salvage,
    // Lenient, because `salvage` needs no settings and a corrupt `config.toml` must not prevent it
    // from running.
    true,
  )
}
