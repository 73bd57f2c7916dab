import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface VaultRecords {
  vaults: VaultRecord[]
}

export namespace VaultRecords {
  let _codec: Codec<VaultRecords>

  export const codec = (): Codec<VaultRecords> => {
    if (_codec == null) {
      _codec = message<VaultRecords>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.vaults != null && obj.vaults.length > 0) {
          for (const value of obj.vaults) {
            w.uint32(10)
            VaultRecord.codec().encode(value, w)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          vaults: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.vaults != null && obj.vaults.length === opts.limits.vaults) {
                throw new MaxLengthError('Decode error - repeated field "vaults" had too many elements')
              }

              obj.vaults.push(VaultRecord.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.vaults$
              }))
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          vaults: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.vaults != null && obj.vaults === opts.limits.vaults) {
                throw new MaxLengthError('Streaming decode error - repeated field "vaults" had too many elements')
              }

              for (const evt of VaultRecord.codec().stream(reader, reader.uint32(), `${prefix}.vaults[]`, {
                limits: opts.limits?.vaults$
              })) {
                yield {
                  ...evt,
                  index: obj.vaults
                }
              }

              obj.vaults++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultRecordsVaultsIdFieldEvent {
    field: '$.vaults[].id'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsNameFieldEvent {
    field: '$.vaults[].name'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsSettingsLocationFieldEvent {
    field: '$.vaults[].settings.location'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsSettingsEndpointFieldEvent {
    field: '$.vaults[].settings.endpoint'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsSettingsRegionFieldEvent {
    field: '$.vaults[].settings.region'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsSettingsCaFieldEvent {
    field: '$.vaults[].settings.ca'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsSettingsLoginFieldEvent {
    field: '$.vaults[].settings.login'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface VaultRecordsVaultsSettingsRecipientFieldEvent {
    field: '$.vaults[].settings.recipient'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsSettingsPathsFieldEvent {
    field: '$.vaults[].settings.paths[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsSettingsLimitBytesPerSecondFieldEvent {
    field: '$.vaults[].settings.limitBytesPerSecond'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsSettingsLockMsFieldEvent {
    field: '$.vaults[].settings.lockMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsSettingsIsReadOnlyFieldEvent {
    field: '$.vaults[].settings.isReadOnly'
    value: boolean
    index: number
  }

  export interface VaultRecordsVaultsStateKeysIdFieldEvent {
    field: '$.vaults[].state.keys[].id'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateKeysWrappedFieldEvent {
    field: '$.vaults[].state.keys[].wrapped'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface VaultRecordsVaultsStateKeysMembershipFieldEvent {
    field: '$.vaults[].state.keys[].membership'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateNewestNameFieldEvent {
    field: '$.vaults[].state.newest.name'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateNewestSequenceFieldEvent {
    field: '$.vaults[].state.newest.sequence'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateNewestHeightFieldEvent {
    field: '$.vaults[].state.newest.height'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateNewestTimeMsFieldEvent {
    field: '$.vaults[].state.newest.timeMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateNewestPathsFieldEvent {
    field: '$.vaults[].state.newest.paths[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsStateNewestMissingFieldEvent {
    field: '$.vaults[].state.newest.missing'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateCompleteNameFieldEvent {
    field: '$.vaults[].state.complete.name'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateCompleteSequenceFieldEvent {
    field: '$.vaults[].state.complete.sequence'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateCompleteHeightFieldEvent {
    field: '$.vaults[].state.complete.height'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateCompleteTimeMsFieldEvent {
    field: '$.vaults[].state.complete.timeMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateCompletePathsFieldEvent {
    field: '$.vaults[].state.complete.paths[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsStateCompleteMissingFieldEvent {
    field: '$.vaults[].state.complete.missing'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateSnapshotsFieldEvent {
    field: '$.vaults[].state.snapshots'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateStoredBytesFieldEvent {
    field: '$.vaults[].state.storedBytes'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateLockedUntilMsFieldEvent {
    field: '$.vaults[].state.lockedUntilMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStatePrunedAtMsFieldEvent {
    field: '$.vaults[].state.prunedAtMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateCheckedAtMsFieldEvent {
    field: '$.vaults[].state.checkedAtMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStatePurgesFieldEvent {
    field: '$.vaults[].state.purges'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateDamagedPacksFieldEvent {
    field: '$.vaults[].state.damagedPacks[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsStateDamageMessageFieldEvent {
    field: '$.vaults[].state.damage.message'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateDamageIsTreatedFieldEvent {
    field: '$.vaults[].state.damage.isTreated'
    value: boolean
    index: number
  }

  export interface VaultRecordsVaultsStateDamageHasLossesFieldEvent {
    field: '$.vaults[].state.damage.hasLosses'
    value: boolean
    index: number
  }

  export interface VaultRecordsVaultsStateFailuresTaskFieldEvent {
    field: '$.vaults[].state.failures[].task'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateFailuresMessageFieldEvent {
    field: '$.vaults[].state.failures[].message'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateFailuresHintFieldEvent {
    field: '$.vaults[].state.failures[].hint'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateFailuresIsUnreadableFieldEvent {
    field: '$.vaults[].state.failures[].isUnreadable'
    value: boolean
    index: number
  }

  export interface VaultRecordsVaultsStateFailuresRefusedFieldEvent {
    field: '$.vaults[].state.failures[].refused'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStateAddedAtMsFieldEvent {
    field: '$.vaults[].state.addedAtMs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateForeignKeysFieldEvent {
    field: '$.vaults[].state.foreignKeys[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsStatePacksFieldEvent {
    field: '$.vaults[].state.packs'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsStateCatalogFieldEvent {
    field: '$.vaults[].state.catalog'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsStatePendingCatalogsFieldEvent {
    field: '$.vaults[].state.pendingCatalogs[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsStateForeignCatalogsFieldEvent {
    field: '$.vaults[].state.foreignCatalogs[]'
    index: number
    value: string
  }

  export interface VaultRecordsVaultsWriterFieldEvent {
    field: '$.vaults[].writer'
    value: string
    index: number
  }

  export interface VaultRecordsVaultsTurnFieldEvent {
    field: '$.vaults[].turn'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsFirstRetiredFieldEvent {
    field: '$.vaults[].firstRetired'
    value: number
    index: number
  }

  export interface VaultRecordsVaultsNextRetiredFieldEvent {
    field: '$.vaults[].nextRetired'
    value: number
    index: number
  }

  export function encode (obj: Partial<VaultRecords>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultRecords.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultRecords>): VaultRecords {
    return decodeMessage(buf, VaultRecords.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultRecords>): Generator<VaultRecordsVaultsIdFieldEvent | VaultRecordsVaultsNameFieldEvent | VaultRecordsVaultsSettingsLocationFieldEvent | VaultRecordsVaultsSettingsEndpointFieldEvent | VaultRecordsVaultsSettingsRegionFieldEvent | VaultRecordsVaultsSettingsCaFieldEvent | VaultRecordsVaultsSettingsLoginFieldEvent | VaultRecordsVaultsSettingsRecipientFieldEvent | VaultRecordsVaultsSettingsPathsFieldEvent | VaultRecordsVaultsSettingsLimitBytesPerSecondFieldEvent | VaultRecordsVaultsSettingsLockMsFieldEvent | VaultRecordsVaultsSettingsIsReadOnlyFieldEvent | VaultRecordsVaultsStateKeysIdFieldEvent | VaultRecordsVaultsStateKeysWrappedFieldEvent | VaultRecordsVaultsStateKeysMembershipFieldEvent | VaultRecordsVaultsStateNewestNameFieldEvent | VaultRecordsVaultsStateNewestSequenceFieldEvent | VaultRecordsVaultsStateNewestHeightFieldEvent | VaultRecordsVaultsStateNewestTimeMsFieldEvent | VaultRecordsVaultsStateNewestPathsFieldEvent | VaultRecordsVaultsStateNewestMissingFieldEvent | VaultRecordsVaultsStateCompleteNameFieldEvent | VaultRecordsVaultsStateCompleteSequenceFieldEvent | VaultRecordsVaultsStateCompleteHeightFieldEvent | VaultRecordsVaultsStateCompleteTimeMsFieldEvent | VaultRecordsVaultsStateCompletePathsFieldEvent | VaultRecordsVaultsStateCompleteMissingFieldEvent | VaultRecordsVaultsStateSnapshotsFieldEvent | VaultRecordsVaultsStateStoredBytesFieldEvent | VaultRecordsVaultsStateLockedUntilMsFieldEvent | VaultRecordsVaultsStatePrunedAtMsFieldEvent | VaultRecordsVaultsStateCheckedAtMsFieldEvent | VaultRecordsVaultsStatePurgesFieldEvent | VaultRecordsVaultsStateDamagedPacksFieldEvent | VaultRecordsVaultsStateDamageMessageFieldEvent | VaultRecordsVaultsStateDamageIsTreatedFieldEvent | VaultRecordsVaultsStateDamageHasLossesFieldEvent | VaultRecordsVaultsStateFailuresTaskFieldEvent | VaultRecordsVaultsStateFailuresMessageFieldEvent | VaultRecordsVaultsStateFailuresHintFieldEvent | VaultRecordsVaultsStateFailuresIsUnreadableFieldEvent | VaultRecordsVaultsStateFailuresRefusedFieldEvent | VaultRecordsVaultsStateAddedAtMsFieldEvent | VaultRecordsVaultsStateForeignKeysFieldEvent | VaultRecordsVaultsStatePacksFieldEvent | VaultRecordsVaultsStateCatalogFieldEvent | VaultRecordsVaultsStatePendingCatalogsFieldEvent | VaultRecordsVaultsStateForeignCatalogsFieldEvent | VaultRecordsVaultsWriterFieldEvent | VaultRecordsVaultsTurnFieldEvent | VaultRecordsVaultsFirstRetiredFieldEvent | VaultRecordsVaultsNextRetiredFieldEvent> {
    return streamMessage(buf, VaultRecords.codec(), opts)
  }
}

export interface VaultRecord {
  id: string
  name: string
  settings?: VaultSettings
  state?: VaultState
  writer: string
  turn: number
  firstRetired: number
  nextRetired: number
}

export namespace VaultRecord {
  let _codec: Codec<VaultRecord>

  export const codec = (): Codec<VaultRecord> => {
    if (_codec == null) {
      _codec = message<VaultRecord>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(18)
          w.string(obj.name)
        }

        if (obj.settings != null) {
          w.uint32(26)
          VaultSettings.codec().encode(obj.settings, w)
        }

        if (obj.state != null) {
          w.uint32(34)
          VaultState.codec().encode(obj.state, w)
        }

        if ((obj.writer != null && obj.writer !== '')) {
          w.uint32(42)
          w.string(obj.writer)
        }

        if ((obj.turn != null && obj.turn !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.turn)
        }

        if ((obj.firstRetired != null && obj.firstRetired !== 0)) {
          w.uint32(56)
          w.uint32(obj.firstRetired)
        }

        if ((obj.nextRetired != null && obj.nextRetired !== 0)) {
          w.uint32(64)
          w.uint32(obj.nextRetired)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          name: '',
          writer: '',
          turn: 0,
          firstRetired: 0,
          nextRetired: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.name = reader.string()
              break
            }
            case 3: {
              obj.settings = VaultSettings.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.settings
              })
              break
            }
            case 4: {
              obj.state = VaultState.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.state
              })
              break
            }
            case 5: {
              obj.writer = reader.string()
              break
            }
            case 6: {
              obj.turn = reader.uint64Number()
              break
            }
            case 7: {
              obj.firstRetired = reader.uint32()
              break
            }
            case 8: {
              obj.nextRetired = reader.uint32()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield * VaultSettings.codec().stream(reader, reader.uint32(), `${prefix}.settings`, {
                limits: opts.limits?.settings
              })

              break
            }
            case 4: {
              yield * VaultState.codec().stream(reader, reader.uint32(), `${prefix}.state`, {
                limits: opts.limits?.state
              })

              break
            }
            case 5: {
              yield {
                field: `${prefix}.writer`,
                value: reader.string()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.turn`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.firstRetired`,
                value: reader.uint32()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.nextRetired`,
                value: reader.uint32()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultRecordIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface VaultRecordNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface VaultRecordSettingsLocationFieldEvent {
    field: '$.settings.location'
    value: string
  }

  export interface VaultRecordSettingsEndpointFieldEvent {
    field: '$.settings.endpoint'
    value: string
  }

  export interface VaultRecordSettingsRegionFieldEvent {
    field: '$.settings.region'
    value: string
  }

  export interface VaultRecordSettingsCaFieldEvent {
    field: '$.settings.ca'
    value: string
  }

  export interface VaultRecordSettingsLoginFieldEvent {
    field: '$.settings.login'
    value: Uint8Array<ArrayBuffer>
  }

  export interface VaultRecordSettingsRecipientFieldEvent {
    field: '$.settings.recipient'
    value: string
  }

  export interface VaultRecordSettingsPathsFieldEvent {
    field: '$.settings.paths[]'
    index: number
    value: string
  }

  export interface VaultRecordSettingsLimitBytesPerSecondFieldEvent {
    field: '$.settings.limitBytesPerSecond'
    value: number
  }

  export interface VaultRecordSettingsLockMsFieldEvent {
    field: '$.settings.lockMs'
    value: number
  }

  export interface VaultRecordSettingsIsReadOnlyFieldEvent {
    field: '$.settings.isReadOnly'
    value: boolean
  }

  export interface VaultRecordStateKeysIdFieldEvent {
    field: '$.state.keys[].id'
    value: string
    index: number
  }

  export interface VaultRecordStateKeysWrappedFieldEvent {
    field: '$.state.keys[].wrapped'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface VaultRecordStateKeysMembershipFieldEvent {
    field: '$.state.keys[].membership'
    value: string
    index: number
  }

  export interface VaultRecordStateNewestNameFieldEvent {
    field: '$.state.newest.name'
    value: string
  }

  export interface VaultRecordStateNewestSequenceFieldEvent {
    field: '$.state.newest.sequence'
    value: number
  }

  export interface VaultRecordStateNewestHeightFieldEvent {
    field: '$.state.newest.height'
    value: number
  }

  export interface VaultRecordStateNewestTimeMsFieldEvent {
    field: '$.state.newest.timeMs'
    value: number
  }

  export interface VaultRecordStateNewestPathsFieldEvent {
    field: '$.state.newest.paths[]'
    index: number
    value: string
  }

  export interface VaultRecordStateNewestMissingFieldEvent {
    field: '$.state.newest.missing'
    value: number
  }

  export interface VaultRecordStateCompleteNameFieldEvent {
    field: '$.state.complete.name'
    value: string
  }

  export interface VaultRecordStateCompleteSequenceFieldEvent {
    field: '$.state.complete.sequence'
    value: number
  }

  export interface VaultRecordStateCompleteHeightFieldEvent {
    field: '$.state.complete.height'
    value: number
  }

  export interface VaultRecordStateCompleteTimeMsFieldEvent {
    field: '$.state.complete.timeMs'
    value: number
  }

  export interface VaultRecordStateCompletePathsFieldEvent {
    field: '$.state.complete.paths[]'
    index: number
    value: string
  }

  export interface VaultRecordStateCompleteMissingFieldEvent {
    field: '$.state.complete.missing'
    value: number
  }

  export interface VaultRecordStateSnapshotsFieldEvent {
    field: '$.state.snapshots'
    value: number
  }

  export interface VaultRecordStateStoredBytesFieldEvent {
    field: '$.state.storedBytes'
    value: number
  }

  export interface VaultRecordStateLockedUntilMsFieldEvent {
    field: '$.state.lockedUntilMs'
    value: number
  }

  export interface VaultRecordStatePrunedAtMsFieldEvent {
    field: '$.state.prunedAtMs'
    value: number
  }

  export interface VaultRecordStateCheckedAtMsFieldEvent {
    field: '$.state.checkedAtMs'
    value: number
  }

  export interface VaultRecordStatePurgesFieldEvent {
    field: '$.state.purges'
    value: string
  }

  export interface VaultRecordStateDamagedPacksFieldEvent {
    field: '$.state.damagedPacks[]'
    index: number
    value: string
  }

  export interface VaultRecordStateDamageMessageFieldEvent {
    field: '$.state.damage.message'
    value: string
  }

  export interface VaultRecordStateDamageIsTreatedFieldEvent {
    field: '$.state.damage.isTreated'
    value: boolean
  }

  export interface VaultRecordStateDamageHasLossesFieldEvent {
    field: '$.state.damage.hasLosses'
    value: boolean
  }

  export interface VaultRecordStateFailuresTaskFieldEvent {
    field: '$.state.failures[].task'
    value: string
    index: number
  }

  export interface VaultRecordStateFailuresMessageFieldEvent {
    field: '$.state.failures[].message'
    value: string
    index: number
  }

  export interface VaultRecordStateFailuresHintFieldEvent {
    field: '$.state.failures[].hint'
    value: string
    index: number
  }

  export interface VaultRecordStateFailuresIsUnreadableFieldEvent {
    field: '$.state.failures[].isUnreadable'
    value: boolean
    index: number
  }

  export interface VaultRecordStateFailuresRefusedFieldEvent {
    field: '$.state.failures[].refused'
    value: string
    index: number
  }

  export interface VaultRecordStateAddedAtMsFieldEvent {
    field: '$.state.addedAtMs'
    value: number
  }

  export interface VaultRecordStateForeignKeysFieldEvent {
    field: '$.state.foreignKeys[]'
    index: number
    value: string
  }

  export interface VaultRecordStatePacksFieldEvent {
    field: '$.state.packs'
    value: number
  }

  export interface VaultRecordStateCatalogFieldEvent {
    field: '$.state.catalog'
    value: string
  }

  export interface VaultRecordStatePendingCatalogsFieldEvent {
    field: '$.state.pendingCatalogs[]'
    index: number
    value: string
  }

  export interface VaultRecordStateForeignCatalogsFieldEvent {
    field: '$.state.foreignCatalogs[]'
    index: number
    value: string
  }

  export interface VaultRecordWriterFieldEvent {
    field: '$.writer'
    value: string
  }

  export interface VaultRecordTurnFieldEvent {
    field: '$.turn'
    value: number
  }

  export interface VaultRecordFirstRetiredFieldEvent {
    field: '$.firstRetired'
    value: number
  }

  export interface VaultRecordNextRetiredFieldEvent {
    field: '$.nextRetired'
    value: number
  }

  export function encode (obj: Partial<VaultRecord>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultRecord.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultRecord>): VaultRecord {
    return decodeMessage(buf, VaultRecord.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultRecord>): Generator<VaultRecordIdFieldEvent | VaultRecordNameFieldEvent | VaultRecordSettingsLocationFieldEvent | VaultRecordSettingsEndpointFieldEvent | VaultRecordSettingsRegionFieldEvent | VaultRecordSettingsCaFieldEvent | VaultRecordSettingsLoginFieldEvent | VaultRecordSettingsRecipientFieldEvent | VaultRecordSettingsPathsFieldEvent | VaultRecordSettingsLimitBytesPerSecondFieldEvent | VaultRecordSettingsLockMsFieldEvent | VaultRecordSettingsIsReadOnlyFieldEvent | VaultRecordStateKeysIdFieldEvent | VaultRecordStateKeysWrappedFieldEvent | VaultRecordStateKeysMembershipFieldEvent | VaultRecordStateNewestNameFieldEvent | VaultRecordStateNewestSequenceFieldEvent | VaultRecordStateNewestHeightFieldEvent | VaultRecordStateNewestTimeMsFieldEvent | VaultRecordStateNewestPathsFieldEvent | VaultRecordStateNewestMissingFieldEvent | VaultRecordStateCompleteNameFieldEvent | VaultRecordStateCompleteSequenceFieldEvent | VaultRecordStateCompleteHeightFieldEvent | VaultRecordStateCompleteTimeMsFieldEvent | VaultRecordStateCompletePathsFieldEvent | VaultRecordStateCompleteMissingFieldEvent | VaultRecordStateSnapshotsFieldEvent | VaultRecordStateStoredBytesFieldEvent | VaultRecordStateLockedUntilMsFieldEvent | VaultRecordStatePrunedAtMsFieldEvent | VaultRecordStateCheckedAtMsFieldEvent | VaultRecordStatePurgesFieldEvent | VaultRecordStateDamagedPacksFieldEvent | VaultRecordStateDamageMessageFieldEvent | VaultRecordStateDamageIsTreatedFieldEvent | VaultRecordStateDamageHasLossesFieldEvent | VaultRecordStateFailuresTaskFieldEvent | VaultRecordStateFailuresMessageFieldEvent | VaultRecordStateFailuresHintFieldEvent | VaultRecordStateFailuresIsUnreadableFieldEvent | VaultRecordStateFailuresRefusedFieldEvent | VaultRecordStateAddedAtMsFieldEvent | VaultRecordStateForeignKeysFieldEvent | VaultRecordStatePacksFieldEvent | VaultRecordStateCatalogFieldEvent | VaultRecordStatePendingCatalogsFieldEvent | VaultRecordStateForeignCatalogsFieldEvent | VaultRecordWriterFieldEvent | VaultRecordTurnFieldEvent | VaultRecordFirstRetiredFieldEvent | VaultRecordNextRetiredFieldEvent> {
    return streamMessage(buf, VaultRecord.codec(), opts)
  }
}

export interface VaultSettings {
  location: string
  endpoint: string
  region: string
  ca: string
  login: Uint8Array<ArrayBuffer>
  recipient: string
  paths: string[]
  limitBytesPerSecond: number
  lockMs: number
  isReadOnly: boolean
}

export namespace VaultSettings {
  let _codec: Codec<VaultSettings>

  export const codec = (): Codec<VaultSettings> => {
    if (_codec == null) {
      _codec = message<VaultSettings>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.location != null && obj.location !== '')) {
          w.uint32(10)
          w.string(obj.location)
        }

        if ((obj.endpoint != null && obj.endpoint !== '')) {
          w.uint32(18)
          w.string(obj.endpoint)
        }

        if ((obj.region != null && obj.region !== '')) {
          w.uint32(26)
          w.string(obj.region)
        }

        if ((obj.ca != null && obj.ca !== '')) {
          w.uint32(34)
          w.string(obj.ca)
        }

        if ((obj.login != null && obj.login.byteLength > 0)) {
          w.uint32(42)
          w.bytes(obj.login)
        }

        if ((obj.recipient != null && obj.recipient !== '')) {
          w.uint32(50)
          w.string(obj.recipient)
        }

        if (obj.paths != null && obj.paths.length > 0) {
          for (const value of obj.paths) {
            w.uint32(58)
            w.string(value)
          }
        }

        if ((obj.limitBytesPerSecond != null && obj.limitBytesPerSecond !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.limitBytesPerSecond)
        }

        if ((obj.lockMs != null && obj.lockMs !== 0)) {
          w.uint32(72)
          w.uint64Number(obj.lockMs)
        }

        if ((obj.isReadOnly != null && obj.isReadOnly !== false)) {
          w.uint32(80)
          w.bool(obj.isReadOnly)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          location: '',
          endpoint: '',
          region: '',
          ca: '',
          login: uint8ArrayAlloc(0),
          recipient: '',
          paths: [],
          limitBytesPerSecond: 0,
          lockMs: 0,
          isReadOnly: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.location = reader.string()
              break
            }
            case 2: {
              obj.endpoint = reader.string()
              break
            }
            case 3: {
              obj.region = reader.string()
              break
            }
            case 4: {
              obj.ca = reader.string()
              break
            }
            case 5: {
              obj.login = reader.bytes()
              break
            }
            case 6: {
              obj.recipient = reader.string()
              break
            }
            case 7: {
              if (opts.limits?.paths != null && obj.paths.length === opts.limits.paths) {
                throw new MaxLengthError('Decode error - repeated field "paths" had too many elements')
              }

              obj.paths.push(reader.string())
              break
            }
            case 8: {
              obj.limitBytesPerSecond = reader.uint64Number()
              break
            }
            case 9: {
              obj.lockMs = reader.uint64Number()
              break
            }
            case 10: {
              obj.isReadOnly = reader.bool()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          paths: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.location`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.endpoint`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.region`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.ca`,
                value: reader.string()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.login`,
                value: reader.bytes()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.recipient`,
                value: reader.string()
              }
              break
            }
            case 7: {
              if (opts.limits?.paths != null && obj.paths === opts.limits.paths) {
                throw new MaxLengthError('Streaming decode error - repeated field "paths" had too many elements')
              }

              yield {
                field: `${prefix}.paths[]`,
                index: obj.paths,
                value: reader.string()
              }

              obj.paths++

              break
            }
            case 8: {
              yield {
                field: `${prefix}.limitBytesPerSecond`,
                value: reader.uint64Number()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.lockMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 10: {
              yield {
                field: `${prefix}.isReadOnly`,
                value: reader.bool()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultSettingsLocationFieldEvent {
    field: '$.location'
    value: string
  }

  export interface VaultSettingsEndpointFieldEvent {
    field: '$.endpoint'
    value: string
  }

  export interface VaultSettingsRegionFieldEvent {
    field: '$.region'
    value: string
  }

  export interface VaultSettingsCaFieldEvent {
    field: '$.ca'
    value: string
  }

  export interface VaultSettingsLoginFieldEvent {
    field: '$.login'
    value: Uint8Array<ArrayBuffer>
  }

  export interface VaultSettingsRecipientFieldEvent {
    field: '$.recipient'
    value: string
  }

  export interface VaultSettingsPathsFieldEvent {
    field: '$.paths[]'
    index: number
    value: string
  }

  export interface VaultSettingsLimitBytesPerSecondFieldEvent {
    field: '$.limitBytesPerSecond'
    value: number
  }

  export interface VaultSettingsLockMsFieldEvent {
    field: '$.lockMs'
    value: number
  }

  export interface VaultSettingsIsReadOnlyFieldEvent {
    field: '$.isReadOnly'
    value: boolean
  }

  export function encode (obj: Partial<VaultSettings>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultSettings.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultSettings>): VaultSettings {
    return decodeMessage(buf, VaultSettings.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultSettings>): Generator<VaultSettingsLocationFieldEvent | VaultSettingsEndpointFieldEvent | VaultSettingsRegionFieldEvent | VaultSettingsCaFieldEvent | VaultSettingsLoginFieldEvent | VaultSettingsRecipientFieldEvent | VaultSettingsPathsFieldEvent | VaultSettingsLimitBytesPerSecondFieldEvent | VaultSettingsLockMsFieldEvent | VaultSettingsIsReadOnlyFieldEvent> {
    return streamMessage(buf, VaultSettings.codec(), opts)
  }
}

export interface VaultState {
  keys: VaultKey[]
  newest?: SnapshotMark
  complete?: SnapshotMark
  snapshots: number
  storedBytes: number
  lockedUntilMs: number
  prunedAtMs: number
  checkedAtMs: number
  purges: string
  damagedPacks: string[]
  damage?: VaultDamage
  failures: VaultFailure[]
  addedAtMs: number
  foreignKeys: string[]
  packs: number
  catalog: string
  pendingCatalogs: string[]
  foreignCatalogs: string[]
}

export namespace VaultState {
  let _codec: Codec<VaultState>

  export const codec = (): Codec<VaultState> => {
    if (_codec == null) {
      _codec = message<VaultState>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.keys != null && obj.keys.length > 0) {
          for (const value of obj.keys) {
            w.uint32(10)
            VaultKey.codec().encode(value, w)
          }
        }

        if (obj.newest != null) {
          w.uint32(18)
          SnapshotMark.codec().encode(obj.newest, w)
        }

        if (obj.complete != null) {
          w.uint32(26)
          SnapshotMark.codec().encode(obj.complete, w)
        }

        if ((obj.snapshots != null && obj.snapshots !== 0)) {
          w.uint32(32)
          w.uint32(obj.snapshots)
        }

        if ((obj.storedBytes != null && obj.storedBytes !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.storedBytes)
        }

        if ((obj.lockedUntilMs != null && obj.lockedUntilMs !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.lockedUntilMs)
        }

        if ((obj.prunedAtMs != null && obj.prunedAtMs !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.prunedAtMs)
        }

        if ((obj.checkedAtMs != null && obj.checkedAtMs !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.checkedAtMs)
        }

        if ((obj.purges != null && obj.purges !== '')) {
          w.uint32(74)
          w.string(obj.purges)
        }

        if (obj.damagedPacks != null && obj.damagedPacks.length > 0) {
          for (const value of obj.damagedPacks) {
            w.uint32(82)
            w.string(value)
          }
        }

        if (obj.damage != null) {
          w.uint32(90)
          VaultDamage.codec().encode(obj.damage, w)
        }

        if (obj.failures != null && obj.failures.length > 0) {
          for (const value of obj.failures) {
            w.uint32(98)
            VaultFailure.codec().encode(value, w)
          }
        }

        if ((obj.addedAtMs != null && obj.addedAtMs !== 0)) {
          w.uint32(104)
          w.uint64Number(obj.addedAtMs)
        }

        if (obj.foreignKeys != null && obj.foreignKeys.length > 0) {
          for (const value of obj.foreignKeys) {
            w.uint32(114)
            w.string(value)
          }
        }

        if ((obj.packs != null && obj.packs !== 0)) {
          w.uint32(120)
          w.uint32(obj.packs)
        }

        if ((obj.catalog != null && obj.catalog !== '')) {
          w.uint32(162)
          w.string(obj.catalog)
        }

        if (obj.pendingCatalogs != null && obj.pendingCatalogs.length > 0) {
          for (const value of obj.pendingCatalogs) {
            w.uint32(170)
            w.string(value)
          }
        }

        if (obj.foreignCatalogs != null && obj.foreignCatalogs.length > 0) {
          for (const value of obj.foreignCatalogs) {
            w.uint32(178)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          keys: [],
          snapshots: 0,
          storedBytes: 0,
          lockedUntilMs: 0,
          prunedAtMs: 0,
          checkedAtMs: 0,
          purges: '',
          damagedPacks: [],
          failures: [],
          addedAtMs: 0,
          foreignKeys: [],
          packs: 0,
          catalog: '',
          pendingCatalogs: [],
          foreignCatalogs: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.keys != null && obj.keys.length === opts.limits.keys) {
                throw new MaxLengthError('Decode error - repeated field "keys" had too many elements')
              }

              obj.keys.push(VaultKey.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.keys$
              }))
              break
            }
            case 2: {
              obj.newest = SnapshotMark.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.newest
              })
              break
            }
            case 3: {
              obj.complete = SnapshotMark.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.complete
              })
              break
            }
            case 4: {
              obj.snapshots = reader.uint32()
              break
            }
            case 5: {
              obj.storedBytes = reader.uint64Number()
              break
            }
            case 6: {
              obj.lockedUntilMs = reader.uint64Number()
              break
            }
            case 7: {
              obj.prunedAtMs = reader.uint64Number()
              break
            }
            case 8: {
              obj.checkedAtMs = reader.uint64Number()
              break
            }
            case 9: {
              obj.purges = reader.string()
              break
            }
            case 10: {
              if (opts.limits?.damagedPacks != null && obj.damagedPacks.length === opts.limits.damagedPacks) {
                throw new MaxLengthError('Decode error - repeated field "damagedPacks" had too many elements')
              }

              obj.damagedPacks.push(reader.string())
              break
            }
            case 11: {
              obj.damage = VaultDamage.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.damage
              })
              break
            }
            case 12: {
              if (opts.limits?.failures != null && obj.failures.length === opts.limits.failures) {
                throw new MaxLengthError('Decode error - repeated field "failures" had too many elements')
              }

              obj.failures.push(VaultFailure.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.failures$
              }))
              break
            }
            case 13: {
              obj.addedAtMs = reader.uint64Number()
              break
            }
            case 14: {
              if (opts.limits?.foreignKeys != null && obj.foreignKeys.length === opts.limits.foreignKeys) {
                throw new MaxLengthError('Decode error - repeated field "foreignKeys" had too many elements')
              }

              obj.foreignKeys.push(reader.string())
              break
            }
            case 15: {
              obj.packs = reader.uint32()
              break
            }
            case 20: {
              obj.catalog = reader.string()
              break
            }
            case 21: {
              if (opts.limits?.pendingCatalogs != null && obj.pendingCatalogs.length === opts.limits.pendingCatalogs) {
                throw new MaxLengthError('Decode error - repeated field "pendingCatalogs" had too many elements')
              }

              obj.pendingCatalogs.push(reader.string())
              break
            }
            case 22: {
              if (opts.limits?.foreignCatalogs != null && obj.foreignCatalogs.length === opts.limits.foreignCatalogs) {
                throw new MaxLengthError('Decode error - repeated field "foreignCatalogs" had too many elements')
              }

              obj.foreignCatalogs.push(reader.string())
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          keys: 0,
          damagedPacks: 0,
          failures: 0,
          foreignKeys: 0,
          pendingCatalogs: 0,
          foreignCatalogs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.keys != null && obj.keys === opts.limits.keys) {
                throw new MaxLengthError('Streaming decode error - repeated field "keys" had too many elements')
              }

              for (const evt of VaultKey.codec().stream(reader, reader.uint32(), `${prefix}.keys[]`, {
                limits: opts.limits?.keys$
              })) {
                yield {
                  ...evt,
                  index: obj.keys
                }
              }

              obj.keys++

              break
            }
            case 2: {
              yield * SnapshotMark.codec().stream(reader, reader.uint32(), `${prefix}.newest`, {
                limits: opts.limits?.newest
              })

              break
            }
            case 3: {
              yield * SnapshotMark.codec().stream(reader, reader.uint32(), `${prefix}.complete`, {
                limits: opts.limits?.complete
              })

              break
            }
            case 4: {
              yield {
                field: `${prefix}.snapshots`,
                value: reader.uint32()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.storedBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.lockedUntilMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.prunedAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.checkedAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.purges`,
                value: reader.string()
              }
              break
            }
            case 10: {
              if (opts.limits?.damagedPacks != null && obj.damagedPacks === opts.limits.damagedPacks) {
                throw new MaxLengthError('Streaming decode error - repeated field "damagedPacks" had too many elements')
              }

              yield {
                field: `${prefix}.damagedPacks[]`,
                index: obj.damagedPacks,
                value: reader.string()
              }

              obj.damagedPacks++

              break
            }
            case 11: {
              yield * VaultDamage.codec().stream(reader, reader.uint32(), `${prefix}.damage`, {
                limits: opts.limits?.damage
              })

              break
            }
            case 12: {
              if (opts.limits?.failures != null && obj.failures === opts.limits.failures) {
                throw new MaxLengthError('Streaming decode error - repeated field "failures" had too many elements')
              }

              for (const evt of VaultFailure.codec().stream(reader, reader.uint32(), `${prefix}.failures[]`, {
                limits: opts.limits?.failures$
              })) {
                yield {
                  ...evt,
                  index: obj.failures
                }
              }

              obj.failures++

              break
            }
            case 13: {
              yield {
                field: `${prefix}.addedAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 14: {
              if (opts.limits?.foreignKeys != null && obj.foreignKeys === opts.limits.foreignKeys) {
                throw new MaxLengthError('Streaming decode error - repeated field "foreignKeys" had too many elements')
              }

              yield {
                field: `${prefix}.foreignKeys[]`,
                index: obj.foreignKeys,
                value: reader.string()
              }

              obj.foreignKeys++

              break
            }
            case 15: {
              yield {
                field: `${prefix}.packs`,
                value: reader.uint32()
              }
              break
            }
            case 20: {
              yield {
                field: `${prefix}.catalog`,
                value: reader.string()
              }
              break
            }
            case 21: {
              if (opts.limits?.pendingCatalogs != null && obj.pendingCatalogs === opts.limits.pendingCatalogs) {
                throw new MaxLengthError('Streaming decode error - repeated field "pendingCatalogs" had too many elements')
              }

              yield {
                field: `${prefix}.pendingCatalogs[]`,
                index: obj.pendingCatalogs,
                value: reader.string()
              }

              obj.pendingCatalogs++

              break
            }
            case 22: {
              if (opts.limits?.foreignCatalogs != null && obj.foreignCatalogs === opts.limits.foreignCatalogs) {
                throw new MaxLengthError('Streaming decode error - repeated field "foreignCatalogs" had too many elements')
              }

              yield {
                field: `${prefix}.foreignCatalogs[]`,
                index: obj.foreignCatalogs,
                value: reader.string()
              }

              obj.foreignCatalogs++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultStateKeysIdFieldEvent {
    field: '$.keys[].id'
    value: string
    index: number
  }

  export interface VaultStateKeysWrappedFieldEvent {
    field: '$.keys[].wrapped'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface VaultStateKeysMembershipFieldEvent {
    field: '$.keys[].membership'
    value: string
    index: number
  }

  export interface VaultStateNewestNameFieldEvent {
    field: '$.newest.name'
    value: string
  }

  export interface VaultStateNewestSequenceFieldEvent {
    field: '$.newest.sequence'
    value: number
  }

  export interface VaultStateNewestHeightFieldEvent {
    field: '$.newest.height'
    value: number
  }

  export interface VaultStateNewestTimeMsFieldEvent {
    field: '$.newest.timeMs'
    value: number
  }

  export interface VaultStateNewestPathsFieldEvent {
    field: '$.newest.paths[]'
    index: number
    value: string
  }

  export interface VaultStateNewestMissingFieldEvent {
    field: '$.newest.missing'
    value: number
  }

  export interface VaultStateCompleteNameFieldEvent {
    field: '$.complete.name'
    value: string
  }

  export interface VaultStateCompleteSequenceFieldEvent {
    field: '$.complete.sequence'
    value: number
  }

  export interface VaultStateCompleteHeightFieldEvent {
    field: '$.complete.height'
    value: number
  }

  export interface VaultStateCompleteTimeMsFieldEvent {
    field: '$.complete.timeMs'
    value: number
  }

  export interface VaultStateCompletePathsFieldEvent {
    field: '$.complete.paths[]'
    index: number
    value: string
  }

  export interface VaultStateCompleteMissingFieldEvent {
    field: '$.complete.missing'
    value: number
  }

  export interface VaultStateSnapshotsFieldEvent {
    field: '$.snapshots'
    value: number
  }

  export interface VaultStateStoredBytesFieldEvent {
    field: '$.storedBytes'
    value: number
  }

  export interface VaultStateLockedUntilMsFieldEvent {
    field: '$.lockedUntilMs'
    value: number
  }

  export interface VaultStatePrunedAtMsFieldEvent {
    field: '$.prunedAtMs'
    value: number
  }

  export interface VaultStateCheckedAtMsFieldEvent {
    field: '$.checkedAtMs'
    value: number
  }

  export interface VaultStatePurgesFieldEvent {
    field: '$.purges'
    value: string
  }

  export interface VaultStateDamagedPacksFieldEvent {
    field: '$.damagedPacks[]'
    index: number
    value: string
  }

  export interface VaultStateDamageMessageFieldEvent {
    field: '$.damage.message'
    value: string
  }

  export interface VaultStateDamageIsTreatedFieldEvent {
    field: '$.damage.isTreated'
    value: boolean
  }

  export interface VaultStateDamageHasLossesFieldEvent {
    field: '$.damage.hasLosses'
    value: boolean
  }

  export interface VaultStateFailuresTaskFieldEvent {
    field: '$.failures[].task'
    value: string
    index: number
  }

  export interface VaultStateFailuresMessageFieldEvent {
    field: '$.failures[].message'
    value: string
    index: number
  }

  export interface VaultStateFailuresHintFieldEvent {
    field: '$.failures[].hint'
    value: string
    index: number
  }

  export interface VaultStateFailuresIsUnreadableFieldEvent {
    field: '$.failures[].isUnreadable'
    value: boolean
    index: number
  }

  export interface VaultStateFailuresRefusedFieldEvent {
    field: '$.failures[].refused'
    value: string
    index: number
  }

  export interface VaultStateAddedAtMsFieldEvent {
    field: '$.addedAtMs'
    value: number
  }

  export interface VaultStateForeignKeysFieldEvent {
    field: '$.foreignKeys[]'
    index: number
    value: string
  }

  export interface VaultStatePacksFieldEvent {
    field: '$.packs'
    value: number
  }

  export interface VaultStateCatalogFieldEvent {
    field: '$.catalog'
    value: string
  }

  export interface VaultStatePendingCatalogsFieldEvent {
    field: '$.pendingCatalogs[]'
    index: number
    value: string
  }

  export interface VaultStateForeignCatalogsFieldEvent {
    field: '$.foreignCatalogs[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<VaultState>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultState.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultState>): VaultState {
    return decodeMessage(buf, VaultState.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultState>): Generator<VaultStateKeysIdFieldEvent | VaultStateKeysWrappedFieldEvent | VaultStateKeysMembershipFieldEvent | VaultStateNewestNameFieldEvent | VaultStateNewestSequenceFieldEvent | VaultStateNewestHeightFieldEvent | VaultStateNewestTimeMsFieldEvent | VaultStateNewestPathsFieldEvent | VaultStateNewestMissingFieldEvent | VaultStateCompleteNameFieldEvent | VaultStateCompleteSequenceFieldEvent | VaultStateCompleteHeightFieldEvent | VaultStateCompleteTimeMsFieldEvent | VaultStateCompletePathsFieldEvent | VaultStateCompleteMissingFieldEvent | VaultStateSnapshotsFieldEvent | VaultStateStoredBytesFieldEvent | VaultStateLockedUntilMsFieldEvent | VaultStatePrunedAtMsFieldEvent | VaultStateCheckedAtMsFieldEvent | VaultStatePurgesFieldEvent | VaultStateDamagedPacksFieldEvent | VaultStateDamageMessageFieldEvent | VaultStateDamageIsTreatedFieldEvent | VaultStateDamageHasLossesFieldEvent | VaultStateFailuresTaskFieldEvent | VaultStateFailuresMessageFieldEvent | VaultStateFailuresHintFieldEvent | VaultStateFailuresIsUnreadableFieldEvent | VaultStateFailuresRefusedFieldEvent | VaultStateAddedAtMsFieldEvent | VaultStateForeignKeysFieldEvent | VaultStatePacksFieldEvent | VaultStateCatalogFieldEvent | VaultStatePendingCatalogsFieldEvent | VaultStateForeignCatalogsFieldEvent> {
    return streamMessage(buf, VaultState.codec(), opts)
  }
}

export interface VaultKey {
  id: string
  wrapped: Uint8Array<ArrayBuffer>
  membership: string
}

export namespace VaultKey {
  let _codec: Codec<VaultKey>

  export const codec = (): Codec<VaultKey> => {
    if (_codec == null) {
      _codec = message<VaultKey>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.wrapped != null && obj.wrapped.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.wrapped)
        }

        if ((obj.membership != null && obj.membership !== '')) {
          w.uint32(26)
          w.string(obj.membership)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          wrapped: uint8ArrayAlloc(0),
          membership: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.wrapped = reader.bytes()
              break
            }
            case 3: {
              obj.membership = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.wrapped`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.membership`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultKeyIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface VaultKeyWrappedFieldEvent {
    field: '$.wrapped'
    value: Uint8Array<ArrayBuffer>
  }

  export interface VaultKeyMembershipFieldEvent {
    field: '$.membership'
    value: string
  }

  export function encode (obj: Partial<VaultKey>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultKey.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultKey>): VaultKey {
    return decodeMessage(buf, VaultKey.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultKey>): Generator<VaultKeyIdFieldEvent | VaultKeyWrappedFieldEvent | VaultKeyMembershipFieldEvent> {
    return streamMessage(buf, VaultKey.codec(), opts)
  }
}

export interface SnapshotMark {
  name: string
  sequence: number
  height: number
  timeMs: number
  paths: string[]
  missing: number
}

export namespace SnapshotMark {
  let _codec: Codec<SnapshotMark>

  export const codec = (): Codec<SnapshotMark> => {
    if (_codec == null) {
      _codec = message<SnapshotMark>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if ((obj.sequence != null && obj.sequence !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.sequence)
        }

        if ((obj.height != null && obj.height !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.height)
        }

        if ((obj.timeMs != null && obj.timeMs !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.timeMs)
        }

        if (obj.paths != null && obj.paths.length > 0) {
          for (const value of obj.paths) {
            w.uint32(42)
            w.string(value)
          }
        }

        if ((obj.missing != null && obj.missing !== 0)) {
          w.uint32(48)
          w.uint32(obj.missing)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: '',
          sequence: 0,
          height: 0,
          timeMs: 0,
          paths: [],
          missing: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            case 2: {
              obj.sequence = reader.uint64Number()
              break
            }
            case 3: {
              obj.height = reader.uint64Number()
              break
            }
            case 4: {
              obj.timeMs = reader.uint64Number()
              break
            }
            case 5: {
              if (opts.limits?.paths != null && obj.paths.length === opts.limits.paths) {
                throw new MaxLengthError('Decode error - repeated field "paths" had too many elements')
              }

              obj.paths.push(reader.string())
              break
            }
            case 6: {
              obj.missing = reader.uint32()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          paths: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.sequence`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.height`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.timeMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              if (opts.limits?.paths != null && obj.paths === opts.limits.paths) {
                throw new MaxLengthError('Streaming decode error - repeated field "paths" had too many elements')
              }

              yield {
                field: `${prefix}.paths[]`,
                index: obj.paths,
                value: reader.string()
              }

              obj.paths++

              break
            }
            case 6: {
              yield {
                field: `${prefix}.missing`,
                value: reader.uint32()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface SnapshotMarkNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface SnapshotMarkSequenceFieldEvent {
    field: '$.sequence'
    value: number
  }

  export interface SnapshotMarkHeightFieldEvent {
    field: '$.height'
    value: number
  }

  export interface SnapshotMarkTimeMsFieldEvent {
    field: '$.timeMs'
    value: number
  }

  export interface SnapshotMarkPathsFieldEvent {
    field: '$.paths[]'
    index: number
    value: string
  }

  export interface SnapshotMarkMissingFieldEvent {
    field: '$.missing'
    value: number
  }

  export function encode (obj: Partial<SnapshotMark>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SnapshotMark.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SnapshotMark>): SnapshotMark {
    return decodeMessage(buf, SnapshotMark.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SnapshotMark>): Generator<SnapshotMarkNameFieldEvent | SnapshotMarkSequenceFieldEvent | SnapshotMarkHeightFieldEvent | SnapshotMarkTimeMsFieldEvent | SnapshotMarkPathsFieldEvent | SnapshotMarkMissingFieldEvent> {
    return streamMessage(buf, SnapshotMark.codec(), opts)
  }
}

export interface VaultDamage {
  message: string
  isTreated: boolean
  hasLosses: boolean
}

export namespace VaultDamage {
  let _codec: Codec<VaultDamage>

  export const codec = (): Codec<VaultDamage> => {
    if (_codec == null) {
      _codec = message<VaultDamage>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.message != null && obj.message !== '')) {
          w.uint32(10)
          w.string(obj.message)
        }

        if ((obj.isTreated != null && obj.isTreated !== false)) {
          w.uint32(16)
          w.bool(obj.isTreated)
        }

        if ((obj.hasLosses != null && obj.hasLosses !== false)) {
          w.uint32(24)
          w.bool(obj.hasLosses)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          message: '',
          isTreated: false,
          hasLosses: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.message = reader.string()
              break
            }
            case 2: {
              obj.isTreated = reader.bool()
              break
            }
            case 3: {
              obj.hasLosses = reader.bool()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.message`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.isTreated`,
                value: reader.bool()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.hasLosses`,
                value: reader.bool()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultDamageMessageFieldEvent {
    field: '$.message'
    value: string
  }

  export interface VaultDamageIsTreatedFieldEvent {
    field: '$.isTreated'
    value: boolean
  }

  export interface VaultDamageHasLossesFieldEvent {
    field: '$.hasLosses'
    value: boolean
  }

  export function encode (obj: Partial<VaultDamage>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultDamage.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultDamage>): VaultDamage {
    return decodeMessage(buf, VaultDamage.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultDamage>): Generator<VaultDamageMessageFieldEvent | VaultDamageIsTreatedFieldEvent | VaultDamageHasLossesFieldEvent> {
    return streamMessage(buf, VaultDamage.codec(), opts)
  }
}

export interface VaultFailure {
  task: string
  message: string
  hint: string
  isUnreadable: boolean
  refused: string
}

export namespace VaultFailure {
  let _codec: Codec<VaultFailure>

  export const codec = (): Codec<VaultFailure> => {
    if (_codec == null) {
      _codec = message<VaultFailure>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.task != null && obj.task !== '')) {
          w.uint32(10)
          w.string(obj.task)
        }

        if ((obj.message != null && obj.message !== '')) {
          w.uint32(18)
          w.string(obj.message)
        }

        if ((obj.hint != null && obj.hint !== '')) {
          w.uint32(26)
          w.string(obj.hint)
        }

        if ((obj.isUnreadable != null && obj.isUnreadable !== false)) {
          w.uint32(32)
          w.bool(obj.isUnreadable)
        }

        if ((obj.refused != null && obj.refused !== '')) {
          w.uint32(42)
          w.string(obj.refused)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          task: '',
          message: '',
          hint: '',
          isUnreadable: false,
          refused: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.task = reader.string()
              break
            }
            case 2: {
              obj.message = reader.string()
              break
            }
            case 3: {
              obj.hint = reader.string()
              break
            }
            case 4: {
              obj.isUnreadable = reader.bool()
              break
            }
            case 5: {
              obj.refused = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.task`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.message`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.hint`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.isUnreadable`,
                value: reader.bool()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.refused`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface VaultFailureTaskFieldEvent {
    field: '$.task'
    value: string
  }

  export interface VaultFailureMessageFieldEvent {
    field: '$.message'
    value: string
  }

  export interface VaultFailureHintFieldEvent {
    field: '$.hint'
    value: string
  }

  export interface VaultFailureIsUnreadableFieldEvent {
    field: '$.isUnreadable'
    value: boolean
  }

  export interface VaultFailureRefusedFieldEvent {
    field: '$.refused'
    value: string
  }

  export function encode (obj: Partial<VaultFailure>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, VaultFailure.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultFailure>): VaultFailure {
    return decodeMessage(buf, VaultFailure.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<VaultFailure>): Generator<VaultFailureTaskFieldEvent | VaultFailureMessageFieldEvent | VaultFailureHintFieldEvent | VaultFailureIsUnreadableFieldEvent | VaultFailureRefusedFieldEvent> {
    return streamMessage(buf, VaultFailure.codec(), opts)
  }
}

export interface RetiredObjects {
  names: string[]
}

export namespace RetiredObjects {
  let _codec: Codec<RetiredObjects>

  export const codec = (): Codec<RetiredObjects> => {
    if (_codec == null) {
      _codec = message<RetiredObjects>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.names != null && obj.names.length > 0) {
          for (const value of obj.names) {
            w.uint32(10)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          names: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.names != null && obj.names.length === opts.limits.names) {
                throw new MaxLengthError('Decode error - repeated field "names" had too many elements')
              }

              obj.names.push(reader.string())
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          names: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.names != null && obj.names === opts.limits.names) {
                throw new MaxLengthError('Streaming decode error - repeated field "names" had too many elements')
              }

              yield {
                field: `${prefix}.names[]`,
                index: obj.names,
                value: reader.string()
              }

              obj.names++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface RetiredObjectsNamesFieldEvent {
    field: '$.names[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<RetiredObjects>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RetiredObjects.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RetiredObjects>): RetiredObjects {
    return decodeMessage(buf, RetiredObjects.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RetiredObjects>): Generator<RetiredObjectsNamesFieldEvent> {
    return streamMessage(buf, RetiredObjects.codec(), opts)
  }
}

export interface PutVault {
  id: string
  name: string
  formerId: string
  settings?: VaultSettings
  state?: VaultState
  writer: string
}

export namespace PutVault {
  let _codec: Codec<PutVault>

  export const codec = (): Codec<PutVault> => {
    if (_codec == null) {
      _codec = message<PutVault>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(18)
          w.string(obj.name)
        }

        if ((obj.formerId != null && obj.formerId !== '')) {
          w.uint32(26)
          w.string(obj.formerId)
        }

        if (obj.settings != null) {
          w.uint32(34)
          VaultSettings.codec().encode(obj.settings, w)
        }

        if (obj.state != null) {
          w.uint32(42)
          VaultState.codec().encode(obj.state, w)
        }

        if ((obj.writer != null && obj.writer !== '')) {
          w.uint32(50)
          w.string(obj.writer)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          name: '',
          formerId: '',
          writer: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.name = reader.string()
              break
            }
            case 3: {
              obj.formerId = reader.string()
              break
            }
            case 4: {
              obj.settings = VaultSettings.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.settings
              })
              break
            }
            case 5: {
              obj.state = VaultState.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.state
              })
              break
            }
            case 6: {
              obj.writer = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.formerId`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield * VaultSettings.codec().stream(reader, reader.uint32(), `${prefix}.settings`, {
                limits: opts.limits?.settings
              })

              break
            }
            case 5: {
              yield * VaultState.codec().stream(reader, reader.uint32(), `${prefix}.state`, {
                limits: opts.limits?.state
              })

              break
            }
            case 6: {
              yield {
                field: `${prefix}.writer`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface PutVaultIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface PutVaultNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface PutVaultFormerIdFieldEvent {
    field: '$.formerId'
    value: string
  }

  export interface PutVaultSettingsLocationFieldEvent {
    field: '$.settings.location'
    value: string
  }

  export interface PutVaultSettingsEndpointFieldEvent {
    field: '$.settings.endpoint'
    value: string
  }

  export interface PutVaultSettingsRegionFieldEvent {
    field: '$.settings.region'
    value: string
  }

  export interface PutVaultSettingsCaFieldEvent {
    field: '$.settings.ca'
    value: string
  }

  export interface PutVaultSettingsLoginFieldEvent {
    field: '$.settings.login'
    value: Uint8Array<ArrayBuffer>
  }

  export interface PutVaultSettingsRecipientFieldEvent {
    field: '$.settings.recipient'
    value: string
  }

  export interface PutVaultSettingsPathsFieldEvent {
    field: '$.settings.paths[]'
    index: number
    value: string
  }

  export interface PutVaultSettingsLimitBytesPerSecondFieldEvent {
    field: '$.settings.limitBytesPerSecond'
    value: number
  }

  export interface PutVaultSettingsLockMsFieldEvent {
    field: '$.settings.lockMs'
    value: number
  }

  export interface PutVaultSettingsIsReadOnlyFieldEvent {
    field: '$.settings.isReadOnly'
    value: boolean
  }

  export interface PutVaultStateKeysIdFieldEvent {
    field: '$.state.keys[].id'
    value: string
    index: number
  }

  export interface PutVaultStateKeysWrappedFieldEvent {
    field: '$.state.keys[].wrapped'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface PutVaultStateKeysMembershipFieldEvent {
    field: '$.state.keys[].membership'
    value: string
    index: number
  }

  export interface PutVaultStateNewestNameFieldEvent {
    field: '$.state.newest.name'
    value: string
  }

  export interface PutVaultStateNewestSequenceFieldEvent {
    field: '$.state.newest.sequence'
    value: number
  }

  export interface PutVaultStateNewestHeightFieldEvent {
    field: '$.state.newest.height'
    value: number
  }

  export interface PutVaultStateNewestTimeMsFieldEvent {
    field: '$.state.newest.timeMs'
    value: number
  }

  export interface PutVaultStateNewestPathsFieldEvent {
    field: '$.state.newest.paths[]'
    index: number
    value: string
  }

  export interface PutVaultStateNewestMissingFieldEvent {
    field: '$.state.newest.missing'
    value: number
  }

  export interface PutVaultStateCompleteNameFieldEvent {
    field: '$.state.complete.name'
    value: string
  }

  export interface PutVaultStateCompleteSequenceFieldEvent {
    field: '$.state.complete.sequence'
    value: number
  }

  export interface PutVaultStateCompleteHeightFieldEvent {
    field: '$.state.complete.height'
    value: number
  }

  export interface PutVaultStateCompleteTimeMsFieldEvent {
    field: '$.state.complete.timeMs'
    value: number
  }

  export interface PutVaultStateCompletePathsFieldEvent {
    field: '$.state.complete.paths[]'
    index: number
    value: string
  }

  export interface PutVaultStateCompleteMissingFieldEvent {
    field: '$.state.complete.missing'
    value: number
  }

  export interface PutVaultStateSnapshotsFieldEvent {
    field: '$.state.snapshots'
    value: number
  }

  export interface PutVaultStateStoredBytesFieldEvent {
    field: '$.state.storedBytes'
    value: number
  }

  export interface PutVaultStateLockedUntilMsFieldEvent {
    field: '$.state.lockedUntilMs'
    value: number
  }

  export interface PutVaultStatePrunedAtMsFieldEvent {
    field: '$.state.prunedAtMs'
    value: number
  }

  export interface PutVaultStateCheckedAtMsFieldEvent {
    field: '$.state.checkedAtMs'
    value: number
  }

  export interface PutVaultStatePurgesFieldEvent {
    field: '$.state.purges'
    value: string
  }

  export interface PutVaultStateDamagedPacksFieldEvent {
    field: '$.state.damagedPacks[]'
    index: number
    value: string
  }

  export interface PutVaultStateDamageMessageFieldEvent {
    field: '$.state.damage.message'
    value: string
  }

  export interface PutVaultStateDamageIsTreatedFieldEvent {
    field: '$.state.damage.isTreated'
    value: boolean
  }

  export interface PutVaultStateDamageHasLossesFieldEvent {
    field: '$.state.damage.hasLosses'
    value: boolean
  }

  export interface PutVaultStateFailuresTaskFieldEvent {
    field: '$.state.failures[].task'
    value: string
    index: number
  }

  export interface PutVaultStateFailuresMessageFieldEvent {
    field: '$.state.failures[].message'
    value: string
    index: number
  }

  export interface PutVaultStateFailuresHintFieldEvent {
    field: '$.state.failures[].hint'
    value: string
    index: number
  }

  export interface PutVaultStateFailuresIsUnreadableFieldEvent {
    field: '$.state.failures[].isUnreadable'
    value: boolean
    index: number
  }

  export interface PutVaultStateFailuresRefusedFieldEvent {
    field: '$.state.failures[].refused'
    value: string
    index: number
  }

  export interface PutVaultStateAddedAtMsFieldEvent {
    field: '$.state.addedAtMs'
    value: number
  }

  export interface PutVaultStateForeignKeysFieldEvent {
    field: '$.state.foreignKeys[]'
    index: number
    value: string
  }

  export interface PutVaultStatePacksFieldEvent {
    field: '$.state.packs'
    value: number
  }

  export interface PutVaultStateCatalogFieldEvent {
    field: '$.state.catalog'
    value: string
  }

  export interface PutVaultStatePendingCatalogsFieldEvent {
    field: '$.state.pendingCatalogs[]'
    index: number
    value: string
  }

  export interface PutVaultStateForeignCatalogsFieldEvent {
    field: '$.state.foreignCatalogs[]'
    index: number
    value: string
  }

  export interface PutVaultWriterFieldEvent {
    field: '$.writer'
    value: string
  }

  export function encode (obj: Partial<PutVault>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, PutVault.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PutVault>): PutVault {
    return decodeMessage(buf, PutVault.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PutVault>): Generator<PutVaultIdFieldEvent | PutVaultNameFieldEvent | PutVaultFormerIdFieldEvent | PutVaultSettingsLocationFieldEvent | PutVaultSettingsEndpointFieldEvent | PutVaultSettingsRegionFieldEvent | PutVaultSettingsCaFieldEvent | PutVaultSettingsLoginFieldEvent | PutVaultSettingsRecipientFieldEvent | PutVaultSettingsPathsFieldEvent | PutVaultSettingsLimitBytesPerSecondFieldEvent | PutVaultSettingsLockMsFieldEvent | PutVaultSettingsIsReadOnlyFieldEvent | PutVaultStateKeysIdFieldEvent | PutVaultStateKeysWrappedFieldEvent | PutVaultStateKeysMembershipFieldEvent | PutVaultStateNewestNameFieldEvent | PutVaultStateNewestSequenceFieldEvent | PutVaultStateNewestHeightFieldEvent | PutVaultStateNewestTimeMsFieldEvent | PutVaultStateNewestPathsFieldEvent | PutVaultStateNewestMissingFieldEvent | PutVaultStateCompleteNameFieldEvent | PutVaultStateCompleteSequenceFieldEvent | PutVaultStateCompleteHeightFieldEvent | PutVaultStateCompleteTimeMsFieldEvent | PutVaultStateCompletePathsFieldEvent | PutVaultStateCompleteMissingFieldEvent | PutVaultStateSnapshotsFieldEvent | PutVaultStateStoredBytesFieldEvent | PutVaultStateLockedUntilMsFieldEvent | PutVaultStatePrunedAtMsFieldEvent | PutVaultStateCheckedAtMsFieldEvent | PutVaultStatePurgesFieldEvent | PutVaultStateDamagedPacksFieldEvent | PutVaultStateDamageMessageFieldEvent | PutVaultStateDamageIsTreatedFieldEvent | PutVaultStateDamageHasLossesFieldEvent | PutVaultStateFailuresTaskFieldEvent | PutVaultStateFailuresMessageFieldEvent | PutVaultStateFailuresHintFieldEvent | PutVaultStateFailuresIsUnreadableFieldEvent | PutVaultStateFailuresRefusedFieldEvent | PutVaultStateAddedAtMsFieldEvent | PutVaultStateForeignKeysFieldEvent | PutVaultStatePacksFieldEvent | PutVaultStateCatalogFieldEvent | PutVaultStatePendingCatalogsFieldEvent | PutVaultStateForeignCatalogsFieldEvent | PutVaultWriterFieldEvent> {
    return streamMessage(buf, PutVault.codec(), opts)
  }
}

export interface RemoveVault {
  name: string
}

export namespace RemoveVault {
  let _codec: Codec<RemoveVault>

  export const codec = (): Codec<RemoveVault> => {
    if (_codec == null) {
      _codec = message<RemoveVault>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface RemoveVaultNameFieldEvent {
    field: '$.name'
    value: string
  }

  export function encode (obj: Partial<RemoveVault>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RemoveVault.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveVault>): RemoveVault {
    return decodeMessage(buf, RemoveVault.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveVault>): Generator<RemoveVaultNameFieldEvent> {
    return streamMessage(buf, RemoveVault.codec(), opts)
  }
}

export interface ClaimVault {
  id: string
  turn: number
  writer: string
}

export namespace ClaimVault {
  let _codec: Codec<ClaimVault>

  export const codec = (): Codec<ClaimVault> => {
    if (_codec == null) {
      _codec = message<ClaimVault>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.turn != null && obj.turn !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.turn)
        }

        if ((obj.writer != null && obj.writer !== '')) {
          w.uint32(26)
          w.string(obj.writer)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          turn: 0,
          writer: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.turn = reader.uint64Number()
              break
            }
            case 3: {
              obj.writer = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.turn`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.writer`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface ClaimVaultIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface ClaimVaultTurnFieldEvent {
    field: '$.turn'
    value: number
  }

  export interface ClaimVaultWriterFieldEvent {
    field: '$.writer'
    value: string
  }

  export function encode (obj: Partial<ClaimVault>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ClaimVault.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ClaimVault>): ClaimVault {
    return decodeMessage(buf, ClaimVault.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ClaimVault>): Generator<ClaimVaultIdFieldEvent | ClaimVaultTurnFieldEvent | ClaimVaultWriterFieldEvent> {
    return streamMessage(buf, ClaimVault.codec(), opts)
  }
}

export interface NoteVault {
  id: string
  turn: number
  state?: VaultState
  retired: string[]
  isDeleted: boolean
}

export namespace NoteVault {
  let _codec: Codec<NoteVault>

  export const codec = (): Codec<NoteVault> => {
    if (_codec == null) {
      _codec = message<NoteVault>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.turn != null && obj.turn !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.turn)
        }

        if (obj.state != null) {
          w.uint32(26)
          VaultState.codec().encode(obj.state, w)
        }

        if (obj.retired != null && obj.retired.length > 0) {
          for (const value of obj.retired) {
            w.uint32(34)
            w.string(value)
          }
        }

        if ((obj.isDeleted != null && obj.isDeleted !== false)) {
          w.uint32(40)
          w.bool(obj.isDeleted)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          turn: 0,
          retired: [],
          isDeleted: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.turn = reader.uint64Number()
              break
            }
            case 3: {
              obj.state = VaultState.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.state
              })
              break
            }
            case 4: {
              if (opts.limits?.retired != null && obj.retired.length === opts.limits.retired) {
                throw new MaxLengthError('Decode error - repeated field "retired" had too many elements')
              }

              obj.retired.push(reader.string())
              break
            }
            case 5: {
              obj.isDeleted = reader.bool()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          retired: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.turn`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield * VaultState.codec().stream(reader, reader.uint32(), `${prefix}.state`, {
                limits: opts.limits?.state
              })

              break
            }
            case 4: {
              if (opts.limits?.retired != null && obj.retired === opts.limits.retired) {
                throw new MaxLengthError('Streaming decode error - repeated field "retired" had too many elements')
              }

              yield {
                field: `${prefix}.retired[]`,
                index: obj.retired,
                value: reader.string()
              }

              obj.retired++

              break
            }
            case 5: {
              yield {
                field: `${prefix}.isDeleted`,
                value: reader.bool()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface NoteVaultIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface NoteVaultTurnFieldEvent {
    field: '$.turn'
    value: number
  }

  export interface NoteVaultStateKeysIdFieldEvent {
    field: '$.state.keys[].id'
    value: string
    index: number
  }

  export interface NoteVaultStateKeysWrappedFieldEvent {
    field: '$.state.keys[].wrapped'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface NoteVaultStateKeysMembershipFieldEvent {
    field: '$.state.keys[].membership'
    value: string
    index: number
  }

  export interface NoteVaultStateNewestNameFieldEvent {
    field: '$.state.newest.name'
    value: string
  }

  export interface NoteVaultStateNewestSequenceFieldEvent {
    field: '$.state.newest.sequence'
    value: number
  }

  export interface NoteVaultStateNewestHeightFieldEvent {
    field: '$.state.newest.height'
    value: number
  }

  export interface NoteVaultStateNewestTimeMsFieldEvent {
    field: '$.state.newest.timeMs'
    value: number
  }

  export interface NoteVaultStateNewestPathsFieldEvent {
    field: '$.state.newest.paths[]'
    index: number
    value: string
  }

  export interface NoteVaultStateNewestMissingFieldEvent {
    field: '$.state.newest.missing'
    value: number
  }

  export interface NoteVaultStateCompleteNameFieldEvent {
    field: '$.state.complete.name'
    value: string
  }

  export interface NoteVaultStateCompleteSequenceFieldEvent {
    field: '$.state.complete.sequence'
    value: number
  }

  export interface NoteVaultStateCompleteHeightFieldEvent {
    field: '$.state.complete.height'
    value: number
  }

  export interface NoteVaultStateCompleteTimeMsFieldEvent {
    field: '$.state.complete.timeMs'
    value: number
  }

  export interface NoteVaultStateCompletePathsFieldEvent {
    field: '$.state.complete.paths[]'
    index: number
    value: string
  }

  export interface NoteVaultStateCompleteMissingFieldEvent {
    field: '$.state.complete.missing'
    value: number
  }

  export interface NoteVaultStateSnapshotsFieldEvent {
    field: '$.state.snapshots'
    value: number
  }

  export interface NoteVaultStateStoredBytesFieldEvent {
    field: '$.state.storedBytes'
    value: number
  }

  export interface NoteVaultStateLockedUntilMsFieldEvent {
    field: '$.state.lockedUntilMs'
    value: number
  }

  export interface NoteVaultStatePrunedAtMsFieldEvent {
    field: '$.state.prunedAtMs'
    value: number
  }

  export interface NoteVaultStateCheckedAtMsFieldEvent {
    field: '$.state.checkedAtMs'
    value: number
  }

  export interface NoteVaultStatePurgesFieldEvent {
    field: '$.state.purges'
    value: string
  }

  export interface NoteVaultStateDamagedPacksFieldEvent {
    field: '$.state.damagedPacks[]'
    index: number
    value: string
  }

  export interface NoteVaultStateDamageMessageFieldEvent {
    field: '$.state.damage.message'
    value: string
  }

  export interface NoteVaultStateDamageIsTreatedFieldEvent {
    field: '$.state.damage.isTreated'
    value: boolean
  }

  export interface NoteVaultStateDamageHasLossesFieldEvent {
    field: '$.state.damage.hasLosses'
    value: boolean
  }

  export interface NoteVaultStateFailuresTaskFieldEvent {
    field: '$.state.failures[].task'
    value: string
    index: number
  }

  export interface NoteVaultStateFailuresMessageFieldEvent {
    field: '$.state.failures[].message'
    value: string
    index: number
  }

  export interface NoteVaultStateFailuresHintFieldEvent {
    field: '$.state.failures[].hint'
    value: string
    index: number
  }

  export interface NoteVaultStateFailuresIsUnreadableFieldEvent {
    field: '$.state.failures[].isUnreadable'
    value: boolean
    index: number
  }

  export interface NoteVaultStateFailuresRefusedFieldEvent {
    field: '$.state.failures[].refused'
    value: string
    index: number
  }

  export interface NoteVaultStateAddedAtMsFieldEvent {
    field: '$.state.addedAtMs'
    value: number
  }

  export interface NoteVaultStateForeignKeysFieldEvent {
    field: '$.state.foreignKeys[]'
    index: number
    value: string
  }

  export interface NoteVaultStatePacksFieldEvent {
    field: '$.state.packs'
    value: number
  }

  export interface NoteVaultStateCatalogFieldEvent {
    field: '$.state.catalog'
    value: string
  }

  export interface NoteVaultStatePendingCatalogsFieldEvent {
    field: '$.state.pendingCatalogs[]'
    index: number
    value: string
  }

  export interface NoteVaultStateForeignCatalogsFieldEvent {
    field: '$.state.foreignCatalogs[]'
    index: number
    value: string
  }

  export interface NoteVaultRetiredFieldEvent {
    field: '$.retired[]'
    index: number
    value: string
  }

  export interface NoteVaultIsDeletedFieldEvent {
    field: '$.isDeleted'
    value: boolean
  }

  export function encode (obj: Partial<NoteVault>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, NoteVault.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NoteVault>): NoteVault {
    return decodeMessage(buf, NoteVault.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NoteVault>): Generator<NoteVaultIdFieldEvent | NoteVaultTurnFieldEvent | NoteVaultStateKeysIdFieldEvent | NoteVaultStateKeysWrappedFieldEvent | NoteVaultStateKeysMembershipFieldEvent | NoteVaultStateNewestNameFieldEvent | NoteVaultStateNewestSequenceFieldEvent | NoteVaultStateNewestHeightFieldEvent | NoteVaultStateNewestTimeMsFieldEvent | NoteVaultStateNewestPathsFieldEvent | NoteVaultStateNewestMissingFieldEvent | NoteVaultStateCompleteNameFieldEvent | NoteVaultStateCompleteSequenceFieldEvent | NoteVaultStateCompleteHeightFieldEvent | NoteVaultStateCompleteTimeMsFieldEvent | NoteVaultStateCompletePathsFieldEvent | NoteVaultStateCompleteMissingFieldEvent | NoteVaultStateSnapshotsFieldEvent | NoteVaultStateStoredBytesFieldEvent | NoteVaultStateLockedUntilMsFieldEvent | NoteVaultStatePrunedAtMsFieldEvent | NoteVaultStateCheckedAtMsFieldEvent | NoteVaultStatePurgesFieldEvent | NoteVaultStateDamagedPacksFieldEvent | NoteVaultStateDamageMessageFieldEvent | NoteVaultStateDamageIsTreatedFieldEvent | NoteVaultStateDamageHasLossesFieldEvent | NoteVaultStateFailuresTaskFieldEvent | NoteVaultStateFailuresMessageFieldEvent | NoteVaultStateFailuresHintFieldEvent | NoteVaultStateFailuresIsUnreadableFieldEvent | NoteVaultStateFailuresRefusedFieldEvent | NoteVaultStateAddedAtMsFieldEvent | NoteVaultStateForeignKeysFieldEvent | NoteVaultStatePacksFieldEvent | NoteVaultStateCatalogFieldEvent | NoteVaultStatePendingCatalogsFieldEvent | NoteVaultStateForeignCatalogsFieldEvent | NoteVaultRetiredFieldEvent | NoteVaultIsDeletedFieldEvent> {
    return streamMessage(buf, NoteVault.codec(), opts)
  }
}

export interface CoolContents {
  id: string
  turn: number
  fileIds: Uint8Array<ArrayBuffer>[]
}

export namespace CoolContents {
  let _codec: Codec<CoolContents>

  export const codec = (): Codec<CoolContents> => {
    if (_codec == null) {
      _codec = message<CoolContents>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.turn != null && obj.turn !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.turn)
        }

        if (obj.fileIds != null && obj.fileIds.length > 0) {
          for (const value of obj.fileIds) {
            w.uint32(26)
            w.bytes(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          turn: 0,
          fileIds: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.turn = reader.uint64Number()
              break
            }
            case 3: {
              if (opts.limits?.fileIds != null && obj.fileIds.length === opts.limits.fileIds) {
                throw new MaxLengthError('Decode error - repeated field "fileIds" had too many elements')
              }

              obj.fileIds.push(reader.bytes())
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          fileIds: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.turn`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              if (opts.limits?.fileIds != null && obj.fileIds === opts.limits.fileIds) {
                throw new MaxLengthError('Streaming decode error - repeated field "fileIds" had too many elements')
              }

              yield {
                field: `${prefix}.fileIds[]`,
                index: obj.fileIds,
                value: reader.bytes()
              }

              obj.fileIds++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface CoolContentsIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface CoolContentsTurnFieldEvent {
    field: '$.turn'
    value: number
  }

  export interface CoolContentsFileIdsFieldEvent {
    field: '$.fileIds[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<CoolContents>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, CoolContents.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CoolContents>): CoolContents {
    return decodeMessage(buf, CoolContents.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CoolContents>): Generator<CoolContentsIdFieldEvent | CoolContentsTurnFieldEvent | CoolContentsFileIdsFieldEvent> {
    return streamMessage(buf, CoolContents.codec(), opts)
  }
}

export interface NoteUse {
  fileIds: Uint8Array<ArrayBuffer>[]
}

export namespace NoteUse {
  let _codec: Codec<NoteUse>

  export const codec = (): Codec<NoteUse> => {
    if (_codec == null) {
      _codec = message<NoteUse>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.fileIds != null && obj.fileIds.length > 0) {
          for (const value of obj.fileIds) {
            w.uint32(10)
            w.bytes(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          fileIds: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.fileIds != null && obj.fileIds.length === opts.limits.fileIds) {
                throw new MaxLengthError('Decode error - repeated field "fileIds" had too many elements')
              }

              obj.fileIds.push(reader.bytes())
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          fileIds: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.fileIds != null && obj.fileIds === opts.limits.fileIds) {
                throw new MaxLengthError('Streaming decode error - repeated field "fileIds" had too many elements')
              }

              yield {
                field: `${prefix}.fileIds[]`,
                index: obj.fileIds,
                value: reader.bytes()
              }

              obj.fileIds++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface NoteUseFileIdsFieldEvent {
    field: '$.fileIds[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<NoteUse>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, NoteUse.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NoteUse>): NoteUse {
    return decodeMessage(buf, NoteUse.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NoteUse>): Generator<NoteUseFileIdsFieldEvent> {
    return streamMessage(buf, NoteUse.codec(), opts)
  }
}

export interface NoteColdFault {
  id: string
  turn: number
  fileIds: Uint8Array<ArrayBuffer>[]
  fault: string
}

export namespace NoteColdFault {
  let _codec: Codec<NoteColdFault>

  export const codec = (): Codec<NoteColdFault> => {
    if (_codec == null) {
      _codec = message<NoteColdFault>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.turn != null && obj.turn !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.turn)
        }

        if (obj.fileIds != null && obj.fileIds.length > 0) {
          for (const value of obj.fileIds) {
            w.uint32(26)
            w.bytes(value)
          }
        }

        if ((obj.fault != null && obj.fault !== '')) {
          w.uint32(34)
          w.string(obj.fault)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          turn: 0,
          fileIds: [],
          fault: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.turn = reader.uint64Number()
              break
            }
            case 3: {
              if (opts.limits?.fileIds != null && obj.fileIds.length === opts.limits.fileIds) {
                throw new MaxLengthError('Decode error - repeated field "fileIds" had too many elements')
              }

              obj.fileIds.push(reader.bytes())
              break
            }
            case 4: {
              obj.fault = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          fileIds: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.turn`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              if (opts.limits?.fileIds != null && obj.fileIds === opts.limits.fileIds) {
                throw new MaxLengthError('Streaming decode error - repeated field "fileIds" had too many elements')
              }

              yield {
                field: `${prefix}.fileIds[]`,
                index: obj.fileIds,
                value: reader.bytes()
              }

              obj.fileIds++

              break
            }
            case 4: {
              yield {
                field: `${prefix}.fault`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface NoteColdFaultIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface NoteColdFaultTurnFieldEvent {
    field: '$.turn'
    value: number
  }

  export interface NoteColdFaultFileIdsFieldEvent {
    field: '$.fileIds[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export interface NoteColdFaultFaultFieldEvent {
    field: '$.fault'
    value: string
  }

  export function encode (obj: Partial<NoteColdFault>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, NoteColdFault.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NoteColdFault>): NoteColdFault {
    return decodeMessage(buf, NoteColdFault.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NoteColdFault>): Generator<NoteColdFaultIdFieldEvent | NoteColdFaultTurnFieldEvent | NoteColdFaultFileIdsFieldEvent | NoteColdFaultFaultFieldEvent> {
    return streamMessage(buf, NoteColdFault.codec(), opts)
  }
}
