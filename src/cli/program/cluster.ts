/** The commands of `cluster`. */

import { durationArgument, nodeKindOptions, wholeNumber } from '../options.js'
import type { Build } from './build.js'

export function addClusterCommands({ program, act, leaf, group }: Build): void {
  program.commandsGroup('Cluster:')
  const cluster = group(
    'cluster',
    'join nodes to a cluster, which shares one tree of paths, and manage its members',
    'cluster invite --uses 2',
  )
  const clusters = async () => await import('../cluster/cluster.js')
  act(
    leaf(
      cluster,
      'status',
      'show the members, who leads, and how far each one is; with --verbose also who votes',
      'cluster status',
    ),
    async () => (await clusters()).clusterStatus,
  )
  act(
    leaf(
      cluster,
      'invite',
      'print a token that lets another node join; it is shown only once',
      'cluster invite --ttl 10m --uses 2',
    )
      .option(
        '--ttl <duration>',
        'how long the token is valid (default: 1h)',
        durationArgument('--ttl'),
      )
      .option(
        '--uses <n>',
        'how many nodes may join with it (default: 1)',
        wholeNumber('--uses', 1, 1000),
      ),
    async () => (await clusters()).clusterInvite,
  )
  const join = leaf(
    cluster,
    'join <token>',
    'join a cluster with its token ("-" reads it from stdin); pins and chunks stay',
    'cluster join dpsjoin1…',
  )
  act(
    nodeKindOptions(join).option(
      '--import-under <path>',
      "import this node's files into this folder of the cluster",
    ),
    async () => (await clusters()).clusterJoin,
  )
  act(
    leaf(
      cluster,
      'leave',
      'leave the cluster; the node is a cluster of one again and keeps pins and chunks',
      'cluster leave',
    ).option(
      '--force',
      'leave even if the only copies of files are here, or the cluster has no leader',
    ),
    async () => (await clusters()).clusterLeave,
  )
  act(
    leaf(cluster, 'promote <peer>', 'make a member a voter permanently', 'cluster promote nas'),
    async () => (await clusters()).clusterPromote,
  )
  act(
    leaf(
      cluster,
      'demote <peer>',
      'make a member a learner permanently: it gets all changes, but does not vote',
      'cluster demote laptop',
    ),
    async () => (await clusters()).clusterDemote,
  )
  act(
    leaf(
      cluster,
      'remove <peer>',
      'remove a member at once, without moving its files first; the usual way is "node remove"',
      'cluster remove 12D3KooWJ7',
    ).option('--force', 'do not ask'),
    async () => (await clusters()).clusterRemove,
  )
  act(
    leaf(cluster, 'transfer <peer>', 'make a voter the leader', 'cluster transfer nas'),
    async () => (await clusters()).clusterTransfer,
  )
  act(
    leaf(
      cluster,
      'recover',
      'continue with the data of this node after a majority was lost for good',
      'cluster recover --force',
    ).option('--force', 'recover; without this option, only check and show what would happen'),
    async () => (await clusters()).clusterRecover,
  )
}
