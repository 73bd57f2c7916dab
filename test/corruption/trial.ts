/** One trial: copies a template, injects one fault, and checks that the drive recovers. */
import fs from 'node:fs'
import { join } from 'node:path'
import { destroyedBy, type Fault, inject, requireAllRecords } from './faults.js'
import { type NodeProcess, nodesIn } from './node-process.js'
import { needsStop, Operator, Violation } from './operator.js'
import { Oracle } from './oracle.js'
import { type Content, copyTree, type Template } from './template.js'

export interface Trial {
  template: Template
  /** The number of the node that gets the fault. */
  victim: number
  /** Undefined for a control, which must need no recovery at all. */
  fault: Fault | undefined
  /** Also runs `salvage`, before the first start. Only for a single node. */
  salvages: boolean
}

export interface Outcome {
  /** Undefined if the trial has passed. */
  failure: string | undefined
  /** What the recovery took: abnormal exits, the command, and the files that were lost. */
  notes: string[]
}

/**
 * Runs a trial in `folder`, which afterwards contains the data directories and the logs of the
 * nodes.
 *
 * @param timeoutMs how long each check may keep failing
 */
export async function runTrial(trial: Trial, folder: string, timeoutMs: number): Promise<Outcome> {
  const { template, victim, fault } = trial
  const isSingle = template.setup === 'single'
  copyTree(template.folder, folder, { sharesBallast: !fault?.path.endsWith('ballast') })
  const nodes = await nodesIn(folder, template.peerIds.length, 'trial')
  const node = nodes[victim]!
  const others = nodes.filter((each) => each !== node)
  // The copies listen on other ports than the template did, so they are told where to find each
  // other.
  const flagsOf = (own: NodeProcess) =>
    nodes.flatMap((each, at) =>
      each === own
        ? []
        : ['--bootstrap', `/ip4/127.0.0.1/tcp/${each.port}/p2p/${template.peerIds[at]}`],
    )
  // A member must heal without a person, but the other members don't have its settings.
  const mayRepair = isSingle || fault?.path === 'config.toml'
  const operator = new Operator(node, { flags: flagsOf(node), mayRepair, timeoutMs })
  const destroyed =
    fault && isSingle ? destroyedBy(fault, node.dataDir, template.contents) : new Set<Content>()
  const oracle = new Oracle(node, operator, template, { destroyed, faultyPath: fault?.path ?? '' })
  if (fault) inject(fault, node.dataDir)
  else if (isSingle) requireAllRecords(node.dataDir, template.contents)

  const notes: string[] = []
  const checkReadable = async () => {
    const unreadable = await oracle.checkDrive()
    await oracle.checkRepairList(unreadable)
    return unreadable
  }
  const checkHealth = async (lost: readonly Content[]) => {
    const { ok, problems } = await operator.health()
    // Lost files keep the health down, but no database may still be waiting for its repair.
    if (lost.length === 0 ? !ok : problems.some(needsStop)) throw new Error('it is not ok')
  }

  const steps = async () => {
    if (trial.salvages) await oracle.checkSalvage(join(folder, 'salvaged'))

    // The vault is offline during the first start. Otherwise it would serve the files that a
    // recovery has destroyed.
    const vault = join(folder, 'vault')
    fs.renameSync(vault, `${vault}.offline`)
    const started = await Promise.all([
      operator.keepRunning(),
      ...others.map((each) => each.start(flagsOf(each))),
    ])
    if (started.includes(false)) throw new Violation('an intact member did not start')
    if (node.peerId !== template.peerIds[victim]) throw new Violation('the peer id has changed')
    const early = await operator.eventually('after the start', () => oracle.checkDrive())
    await operator.eventually('verify', () => oracle.verify())
    await operator.eventually('a new write', () => oracle.write())
    // Without the manifest of a file, a node can't tell its chunks from garbage, so it may refuse
    // to collect.
    if (early.length > 0) await oracle.collectGarbage().catch(() => {})
    else await operator.eventually('gc', () => oracle.collectGarbage())
    const unreadable = await operator.eventually('after verify and gc', async () => {
      if (!isSingle) await oracle.checkOwnCopies()
      return checkReadable()
    })
    if (destroyed.size > 0) notes.push(`${destroyed.size} hit, ${unreadable.length} unreadable`)
    await operator.stop()
    fs.renameSync(`${vault}.offline`, vault)

    // Some corruption is only noticed by the backup. If that leads to a repair, the start after it
    // must be clean.
    for (let isRepeated = false; ; isRepeated = true) {
      const incidents = operator.incidents
      await operator.keepRunning()
      if (operator.incidents > incidents) throw new Violation('a later start is not clean')
      const lost = await operator.eventually('with the vault', async () => {
        const unreadable = await checkReadable()
        const waiting = unreadable.find(({ isBackedUp }) => isBackedUp)
        if (waiting) throw new Error(`${waiting.path} has not returned from the vault`)
        return unreadable
      })
      const mustBeComplete = !lost.some(({ kind }) => kind === 'file')
      await operator.eventually('a backup', () => oracle.backUp({ mustBeComplete }))
      await operator.eventually('the health in the end', () => checkHealth(lost))
      await operator.stop()
      if (operator.incidents === incidents) {
        if (lost.length > 0) notes.push(`${lost.length} permanently lost`)
        break
      }
      if (isRepeated) throw new Violation('the node needs a recovery after each start')
    }
    if (!others.every((each) => each.isRunning)) throw new Violation('an intact member has exited')
    if (!fault && operator.incidents > 0) throw new Violation('the control needed a recovery')
  }

  const failure = await steps().then(
    () => undefined,
    (error: Error) => (error instanceof Violation ? error.message : `${error.stack}`),
  )
  await Promise.all(nodes.map((each) => each.stop('SIGKILL')))
  const { abnormalExits, repair } = operator
  if (abnormalExits.length > 0) notes.push(`abnormal exits: ${abnormalExits.join(' ')}`)
  if (repair) notes.push(`ran "${repair.command.replace(/ --data-dir \S+/, '')}"`)
  if (oracle.forgotten > 0) notes.push(`${oracle.forgotten} names missing, as announced`)
  if (trial.salvages) notes.push('with salvage')
  return { failure, notes }
}
