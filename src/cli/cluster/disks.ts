/** The `disk` commands, which list, add, protect and retire this node's disks. */
import { basename, relative, resolve } from 'node:path'
import type { CapacityChange, NodeDisk } from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { hasUnknownSize } from '../output/disk-size.js'
import { tilde } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { warnOfSkipped } from '../output/skipped-disks.js'
import { confirmLoss, confirmReduction, isConfirmed, isInteractive } from '../questions.js'
import { leftOn, vaultsField, warnOfFolderVaults } from './folder-vaults.js'

const MIB = 1024 * 1024
/** Number of characters of a disk id that tables show. */
const ID_CHARS = 8
const HOURS_OF_YEAR = 8766

/**
 * Runs `disk ls`: lists this node's disks with their state, usage, temperature and power-on time.
 */
export const diskList: CliCommand = async (context) => {
  const { client } = await context.node()
  const listed = await client.disks.listDisks({}, { signal: context.signal })
  if (context.json) for (const disk of listed.disks) context.value(disk)
  else printDisks(context, listed.disks)
  return warnOfSkipped(context, listed)
}

function printDisks(context: CommandContext, disks: readonly NodeDisk[]): void {
  const rows = disks.map(
    ({ id, path, state, usedBytes, leftBytes, capacityBytes, celsius, hoursOn, ...disk }) => [
      id.slice(0, ID_CHARS),
      shown(tilde(path)),
      hasUnknownSize({ state, capacityBytes }) ? 'size unknown' : state,
      isOpen(state) ? `${humanBytes(usedBytes)} used` : '',
      isOpen(state) && capacityBytes > 0 ? `${humanBytes(leftBytes)} free` : '',
      celsius > 0 ? `${celsius} °C` : '',
      hoursOn > 0 ? `${(hoursOn / HOURS_OF_YEAR).toFixed(1)} years powered on` : '',
      disk.errors ? count(disk.errors, 'error') : '',
      shown(disk.hardware ?? ''),
    ],
  )
  context.table(rows, 1)
}

function isOpen(state: NodeDisk['state']): boolean {
  return state !== 'missing' && state !== 'failing'
}

/**
 * Runs `disk add`: adds a folder as a disk of this node, and reports how much capacity the cluster
 * gains.
 */
export const diskAdd: CliCommand = async (context, [folder], { capacity }) => {
  const { client } = await context.node()
  const request = {
    path: resolve(context.io.cwd, String(folder)),
    capacityBytes: (capacity as number | undefined) ?? 0,
  }
  const answer = await client.disks.addDisk(request, longCall(context))
  const { disk, usableBytes, change } = answer
  if (context.json) {
    context.value({
      event: 'added',
      ...disk,
      usableBytes: usableBytes ?? null,
      ...changeField(change),
    })
    return
  }
  context.line(
    `added ${shown(tilde(disk!.path))} with ${humanBytes(disk!.leftBytes)} of free space`,
  )
  if (change !== undefined) context.line(describeChange(change))
  if (usableBytes === undefined) return
  if (usableBytes >= MIB) {
    context.line(`with this disk, the cluster can store ${humanBytes(usableBytes)} more`)
  } else {
    const why = 'each file is stored on several nodes, so the other nodes need more space too'
    context.note(`note: the cluster can't store more files yet: ${why}`)
  }
}

/**
 * Runs `disk protect`: sets up redundancy across the given disks of this machine, and prints the
 * layout and the capacity. It asks first only on a terminal, because scripts rely on that.
 */
export const diskProtect: CliCommand = async (context, given, { dryRun, force }) => {
  const { client } = await context.running()
  const paths = given.flat().map((folder) => resolve(context.io.cwd, String(folder)))
  const asks = isInteractive(context) && force !== true
  if (dryRun === true || asks) {
    const { layout, change } = await client.disks.previewProtection({ paths }, longCall(context))
    if (context.json) return context.value({ event: 'planned', layout, ...changeField(change) })
    const plan = describeChange({ ...change!, layout })
    if (dryRun === true) return context.line(plan)
    if (!(await isConfirmed(context, `${plan}\nprotect the disks?`)))
      throw new DpsError('CANCELLED', 'nothing was changed')
  }
  const { disks, layout, change } = await client.disks.protectDisks({ paths }, longCall(context))
  if (context.json)
    return context.value({ event: 'protected', disks, layout, ...changeField(change) })
  if (!asks) context.line(change ? describeChange({ ...change, layout }) : `${layout}.`)
  printDisks(context, disks)
  context.note('pins and publications use these disks too, but are stored without redundancy')
  context.note(
    'existing files are being protected in the background; check the progress with: dps-node status',
  )
}

function describeChange({ layout, beforeBytes, afterBytes, filesBytes }: CapacityChange): string {
  const capacity = `Capacity for files: ${humanBytes(beforeBytes)} before, about ${humanBytes(afterBytes)} after (${humanBytes(filesBytes)} in use).`
  return layout === '' ? capacity : `${layout}.\n${capacity}`
}

function changeField(change: CapacityChange | undefined) {
  if (change === undefined) return {}
  const { beforeBytes, afterBytes, filesBytes, layout } = change
  return { change: { beforeBytes, afterBytes, filesBytes, layout } }
}

/**
 * Returns call options with a five-minute timeout. Adding a protected disk waits for its process to
 * start and join, which can exceed the API's default of one minute.
 */
function longCall({ signal }: CommandContext) {
  return { signal, timeoutMs: 5 * 60_000 }
}

/**
 * Runs `disk retire`: moves all data off a disk and removes it. For a missing or failing disk, it
 * first asks the user to accept the loss of files that have no other copy. It also asks before it
 * gives up pins that can't be moved.
 */
export const diskRetire: CliCommand = async (context, [given], options) => {
  const { client } = await context.node()
  const { signal } = context
  const text = String(given)
  const disk =
    basename(text) !== text || text.startsWith('.') ? resolve(context.io.cwd, text) : text
  const { disks } = await client.disks.listDisks({}, { signal })
  const unread = disks.find(
    ({ id, path, state }) => !isOpen(state) && (relative(path, disk) === '' || id.startsWith(disk)),
  )
  if (unread !== undefined) {
    await confirmLoss(context, {
      warning: `${shown(tilde(unread.path))} is ${unread.state}, so its files can't be moved. Files that have no other copy will be lost`,
      force: options.force === true,
      hint: 'mount the disk again, or list the affected files: dps-node repair ls; if the disk is permanently lost: --force',
    })
  }
  let change: CapacityChange | undefined
  context.progress.start('moving')
  // The disk may fail at any moment, and the user has not agreed to lose its files.
  const mustBeOpen = unread === undefined
  async function* firstAttempt() {
    try {
      yield* client.disks.retireDisk({ disk, mustBeOpen }, { signal })
    } catch (error) {
      await confirmReduction(context, error, options.yes === true || options.force === true)
      yield* client.disks.retireDisk({ disk, mustBeOpen, force: true }, { signal })
    }
  }
  async function* events() {
    try {
      yield* firstAttempt()
    } catch (error) {
      const { reason, message } = toDpsError(error)
      if (reason !== 'PINS_NOT_MOVED') throw error
      await confirmLoss(context, {
        warning: `${shown(message)}. Without this disk, those pins will be incomplete, including any copies that you keep for friends`,
        force: options.force === true,
        outcome: 'the disk was not removed',
        hint: 'add a disk, or repair or remove pins, and try again; to give up those pins: --force',
      })
      yield* client.disks.retireDisk(
        { disk, mustBeOpen, mayLeavePins: true, force: true },
        { signal },
      )
    }
  }
  for await (const event of events()) {
    const { path, movedBytes, isEmpty, hasLeftPins, folderVaults } = event
    if (event.change !== undefined && change === undefined && !context.json)
      for (const line of describeChange(event.change).split('\n')) context.note(line)
    change ??= event.change
    context.progress.update(movedBytes, 0)
    if (!isEmpty) continue
    const place = shown(tilde(path))
    if (context.json)
      context.value({
        event: 'retired',
        path,
        movedBytes,
        ...(hasLeftPins && { hasLeftPins }),
        ...vaultsField(folderVaults),
        ...changeField(change),
      })
    else if (hasLeftPins)
      context.line(
        `retired ${place} without moving all pins, so its pins folder was not erased. To fetch them again, run: dps-node verify --repair`,
      )
    else
      context.line(
        unread
          ? `retired ${place} without moving its files`
          : leftOn(folderVaults.length > 0 ? `the disk containing ${place}` : place, folderVaults),
      )
    warnOfFolderVaults(context, 'that disk', folderVaults)
    return
  }
  throw incompleteStreamError()
}
