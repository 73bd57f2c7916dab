# Alert rules for Prometheus. Each node has /metrics on the port of its API. See ../README.md.
groups:
  - name: dps-node
    rules:
      # These two need an outside view, or a history of measurements.
      - alert: DpsNodeDown
        expr: up{job="dps-node"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: 'Start it. If it is lost, follow "A machine has died" in docs/how-to/recovery.md.'

      - alert: DpsSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(dps_raft_save_seconds_bucket[10m]))) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} needs more than a second to write to its disk'
          description: 'All changes wait for it. Move the data directory to a faster disk, or look for one that fails.'

      # One rule for each problem in docs/reference/problems.md that notifies.
      # Generated from here on by `npm run reference`.

      - alert: DpsDiskMissing
        expr: max by (job, code) (dps_problem{code="disk-missing"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A disk is not mounted."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskNotRestored
        expr: max by (job, code) (dps_problem{code="disk-not-restored"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A protected disk still belongs to the drive, but its machine no longer has it."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskStopped
        expr: max by (job, code) (dps_problem{code="disk-stopped"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The process of a protected disk can't start, or has exited."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskForeign
        expr: max by (job, code) (dps_problem{code="disk-foreign"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A protected disk belongs to a different drive."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskReadOnly
        expr: max by (job, code) (dps_problem{code="disk-read-only"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A file system has become read-only, which usually follows an error on its disk."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskFailing
        expr: max by (job, code) (dps_problem{code="disk-failing"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A disk returns errors or has hung."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVolumeCorrupt
        expr: max by (job, code) (dps_problem{code="volume-corrupt"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A database that holds file data is corrupt."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskUnresponsive
        expr: max by (job, code) (dps_problem{code="disk-unresponsive"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The process of a protected disk does not respond."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskUnavailable
        expr: max by (job, code) (dps_problem{code="disk-unavailable"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A disk is unavailable, and its machine has not reported why."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskSilent
        expr: max by (job, code) (dps_problem{code="disk-silent"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A machine can't measure one of its disks."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDisksShareDevice
        expr: max by (job, code) (dps_problem{code="disks-share-device"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Two protected folders are on the same physical disk."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskSetupFailed
        expr: max by (job, code) (dps_problem{code="disk-setup-failed"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Protecting, restoring or replacing a disk has failed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskFull
        expr: max by (job, code) (dps_problem{code="disk-full"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A disk is so full that its databases can't be written."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskNearlyFull
        expr: max by (job, code) (dps_problem{code="disk-nearly-full"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A disk has less than a tenth of its capacity left, and less than 16 GiB."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskSizeUnknown
        expr: max by (job, code) (dps_problem{code="disk-size-unknown"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A file system does not report its size, so nothing is stored on it."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsMetaUnwritable
        expr: max by (job, code) (dps_problem{code="meta-unwritable"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The `meta/` database can't be written."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsMetaCorrupt
        expr: max by (job, code) (dps_problem{code="meta-corrupt"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The `meta/` database is corrupt, so no space is freed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsChunksCorrupt
        expr: max by (job, code) (dps_problem{code="chunks-corrupt"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "File data on a disk is corrupt, and has not been replaced yet."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsChunksIrreparable
        expr: max by (job, code) (dps_problem{code="chunks-irreparable"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "File data on a disk is corrupt, and no connected machine or disk can replace it."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskScrubbing
        expr: max by (job, code) (dps_problem{code="disk-scrubbing"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Damaged data was found on a disk, and the rest of that disk is being checked."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskScrubPaused
        expr: max by (job, code) (dps_problem{code="disk-scrub-paused"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Damaged data was found on a disk, but the check of the rest of that disk is paused."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiskUnreliable
        expr: max by (job, code) (dps_problem{code="disk-unreliable"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A disk has had repeated errors, the latest within 30 days, and should be replaced."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsGcHalted
        expr: max by (job, code) (dps_problem{code="gc-halted"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Garbage collection has found an inconsistency, and has stopped."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsPurgeStuck
        expr: max by (job, code) (dps_problem{code="purge-stuck"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The data of purged files can't be erased."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsNoSpaceForCopies
        expr: max by (job, code) (dps_problem{code="no-space-for-copies"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A machine has no space for the copies that it should store."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsTakenOver
        expr: max by (job, code) (dps_problem{code="taken-over"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The drive was recovered on another machine, without this one."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDiverged
        expr: max by (job, code) (dps_problem{code="diverged"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A machine has changes that the others have lost."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsNewerFiles
        expr: max by (job, code) (dps_problem{code="newer-files"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A disk or machine has come back with files that the drive is missing."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsComparingHistories
        expr: max by (job, code) (dps_problem{code="comparing-histories"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A disk or machine has rejoined the drive, and is checking whether files are missing."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsMetadataCorrupt
        expr: max by (job, code) (dps_problem{code="metadata-corrupt"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A machine's list of files is corrupt, and has not been rebuilt yet."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsReplicaStopped
        expr: max by (job, code) (dps_problem{code="replica-stopped"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A machine's list of files can't be opened or written."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsCatchingUp
        expr: max by (job, code) (dps_problem{code="catching-up"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A machine has lost recent changes, and is fetching them from the others."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsCatchUpRefused
        expr: max by (job, code) (dps_problem{code="catch-up-refused"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A machine has rejected the history that the others sent to it."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsHistoriesConflict
        expr: max by (job, code) (dps_problem{code="histories-conflict"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Two machines have different histories, and no majority can choose one."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsCloned
        expr: max by (job, code) (dps_problem{code="cloned"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Two nodes run on copies of the same data directory."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsCheckpointMissing
        expr: max by (job, code) (dps_problem{code="checkpoint-missing"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The second copy of a machine's list of files can't be written."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsHistoryCorrupt
        expr: max by (job, code) (dps_problem{code="history-corrupt"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The daily check of the history has found corruption."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsNoLeader
        expr: max by (job, code) (dps_problem{code="no-leader"}) > 0
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: "Too few machines or disks are online, so the drive is read-only."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsUpdateRequired
        expr: max by (job, code) (dps_problem{code="update-required"}) > 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "The drive is read-only until all of its machines are updated and online."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsFilesLost
        expr: max by (job, code) (dps_problem{code="files-lost"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Some files are not on any machine."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsFilesUnreadable
        expr: max by (job, code) (dps_problem{code="files-unreadable"}) > 0
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: "Some files are only on machines or disks that are offline or damaged."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsFilesNotRestored
        expr: max by (job, code) (dps_problem{code="files-not-restored"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A rebuild of the drive, or a vault, has not brought back all files yet."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsColdFilesUnreadable
        expr: max by (job, code) (dps_problem{code="cold-files-unreadable"}) > 0
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: "Some files are only in a vault that can't supply them."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsNoRedundancy
        expr: max by (job, code) (dps_problem{code="no-redundancy"}) > 0
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: "The drive has several machines or protected disks, but some files depend on one."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsRedundancyPending
        expr: max by (job, code) (dps_problem{code="redundancy-pending"}) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Some files have no redundancy until the copies in progress are complete."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsMachineOffline
        expr: max by (job, code) (dps_problem{code="machine-offline"}) > 0
        for: 90s
        labels: { severity: warning }
        annotations:
          summary: "A machine that should always be on does not respond, so its condition is unknown."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSpareOutdated
        expr: max by (job, code) (dps_problem{code="spare-outdated"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A spare has been offline for a week."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsNoSpaceToMove
        expr: max by (job, code) (dps_problem{code="no-space-to-move"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A conversion, a retirement or a change of policy has stopped for lack of free space."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDrainStalled
        expr: max by (job, code) (dps_problem{code="drain-stalled"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No file has left a drained machine for two minutes."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsDriveFull
        expr: max by (job, code) (dps_problem{code="drive-full"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Too few machines have free space for new files."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsCopiesMissing
        expr: max by (job, code) (dps_problem{code="copies-missing"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Some files have fewer copies than their policy requires, and none are being made."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsRepairStuck
        expr: max by (job, code) (dps_problem{code="repair-stuck"}) > 0
        for: 90s
        labels: { severity: warning }
        annotations:
          summary: "The amount of data that still has to be copied has not fallen for an hour."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVersionsUnreadable
        expr: max by (job, code) (dps_problem{code="versions-unreadable"}) > 0
        for: 90s
        labels: { severity: warning }
        annotations:
          summary: "Some deleted files or earlier versions can't be read."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVersionOutdated
        expr: max by (job, code) (dps_problem{code="version-outdated"}) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "The machines run different versions."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsClockWrong
        expr: max by (job, code) (dps_problem{code="clock-wrong"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A machine's clock differs from those of the others."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsClockUnset
        expr: max by (job, code) (dps_problem{code="clock-unset"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A machine's clock shows an impossible date."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsClockWentBack
        expr: max by (job, code) (dps_problem{code="clock-went-back"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The time has jumped backwards."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsClockJumped
        expr: max by (job, code) (dps_problem{code="clock-jumped"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The time has jumped ahead, so deletions by age are postponed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsColdVaultFailed
        expr: max by (job, code) (dps_problem{code="cold-vault-failed"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A vault that has the only copy of some files can't be read."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultFailed
        expr: max by (job, code) (dps_problem{code="vault-failed"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A backup or another task of a vault has failed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsColdVaultOffline
        expr: max by (job, code) (dps_problem{code="cold-vault-offline"}) > 0
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: "A vault that has the only copy of some files is on a machine that is offline."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultOffline
        expr: max by (job, code) (dps_problem{code="vault-offline"}) > 0
        for: 90s
        labels: { severity: warning }
        annotations:
          summary: "A vault is a folder on a machine that is offline or was removed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsColdFilesLost
        expr: max by (job, code) (dps_problem{code="cold-files-lost"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A vault has lost the only copy of some files."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultDataLost
        expr: max by (job, code) (dps_problem{code="vault-data-lost"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A vault is corrupt, and the drive can't replace all that it has lost."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultCorrupt
        expr: max by (job, code) (dps_problem{code="vault-corrupt"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Corruption was found in a vault."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultReadOnly
        expr: max by (job, code) (dps_problem{code="vault-read-only"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The drive was rebuilt from a vault, and does not write to it yet."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultIncomplete
        expr: max by (job, code) (dps_problem{code="vault-incomplete"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The newest backup is missing files."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultBehind
        expr: max by (job, code) (dps_problem{code="vault-behind"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A change has not been backed up for more than a day."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultUnchecked
        expr: max by (job, code) (dps_problem{code="vault-unchecked"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The monthly test restore of a vault is overdue."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultLostBranch
        expr: max by (job, code) (dps_problem{code="vault-lost-branch"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A vault has files that the drive lost in a rollback."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsVaultNested
        expr: max by (job, code) (dps_problem{code="vault-nested"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A backup includes what looks like another vault."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsPinsIncomplete
        expr: max by (job, code) (dps_problem{code="pins-incomplete"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Pins have lost data together with a disk, because they have no redundancy."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsPublishedCopiesMissing
        expr: max by (job, code) (dps_problem{code="published-copies-missing"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Too few other peers keep a publication, and no other has taken a copy."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsPublishedCopiesUnverified
        expr: max by (job, code) (dps_problem{code="published-copies-unverified"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A publication has enough copies only according to a peer that is not in `exchange.allow`."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsNameNotUpdated
        expr: max by (job, code) (dps_problem{code="name-not-updated"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The newest version of a published or followed name is too large, private or unreachable."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSyncAsking
        expr: max by (job, code) (dps_problem{code="sync-asking"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Sync on a device is waiting for a decision."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSyncStopped
        expr: max by (job, code) (dps_problem{code="sync-stopped"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Sync on a device has stopped."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSyncProblems
        expr: max by (job, code) (dps_problem{code="sync-problems"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Some files on a device can't be synced."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSyncConflicts
        expr: max by (job, code) (dps_problem{code="sync-conflicts"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A device has sync conflicts."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSyncSilent
        expr: max by (job, code) (dps_problem{code="sync-silent"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A device has not been in contact for a week."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsSyncOutdated
        expr: max by (job, code) (dps_problem{code="sync-outdated"}) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "A device runs an older version than the drive."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsRestoring
        expr: max by (job, code) (dps_problem{code="restoring"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A fresh installation is taking over the drive on its protected disks."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsJoinPending
        expr: max by (job, code) (dps_problem{code="join-pending"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The node has not joined the cluster in its `cluster.join` setting yet."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsRelayUnreachable
        expr: max by (job, code) (dps_problem{code="relay-unreachable"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A relay doesn't respond, or has revoked the drive."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsWebNameRefused
        expr: max by (job, code) (dps_problem{code="web-name-refused"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "No relay passes browsers on to the drive's web address."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsWebCertificateFailing
        expr: max by (job, code) (dps_problem{code="web-certificate-failing"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the drive's web address can't be obtained or renewed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsAlertsUndeliverable
        expr: max by (job, code) (dps_problem{code="alerts-undeliverable"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The mail server or the webhook does not accept notifications."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsAlertsUnreadable
        expr: max by (job, code) (dps_problem{code="alerts-unreadable"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A machine does not have the key to the cluster's alert settings."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsWorkerFailing
        expr: max by (job, code) (dps_problem{code="worker-failing"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A background task has failed in every attempt for at least 30 seconds."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsCheckFailed
        expr: max by (job, code) (dps_problem{code="check-failed"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "One of the health checks has itself failed."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsStateLoading
        expr: max by (job, code) (dps_problem{code="state-loading"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The node does not know yet whether all files are readable."
          description: 'For the place and the remedy, run `dps-node status`.'

      - alert: DpsMemberUnknown
        expr: max by (job, code) (dps_problem{code="member-unknown"}) > 0
        for: 90s
        labels: { severity: warning }
        annotations:
          summary: "A machine or protected disk is online, but has sent no recent report."
          description: 'For the place and the remedy, run `dps-node status`.'
