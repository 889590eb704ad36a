# Alerts for rkv clusters, based on etcd's (contrib/mixin). All nodes of a cluster must have the
# same `job`, which begins with rkv, as in prometheus.yml. rkv.rules.test.yml has a test of each
# alert.
groups:
  - name: rkv
    rules:
      - alert: RkvInsufficientMembers
        expr: sum by (job) (up{job=~"rkv.*"} == bool 1) < ((count by (job) (up{job=~"rkv.*"}) + 1) / 2)
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Fewer nodes than a quorum are up.
          description: 'Cluster {{ $labels.job }}: only {{ $value }} nodes answer. Writes fail until a majority is back.'

      - alert: RkvMemberDown
        expr: up{job=~"rkv.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A node does not answer.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} does not answer.'

      - alert: RkvNoLeader
        expr: rkv_raft_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A node has no leader.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has had no leader for a minute.'

      # The values are durations, so this alert and the next need no `for`.
      - alert: RkvNoProgress
        expr: rkv_raft_commit_stall_seconds > 10 or rkv_raft_apply_stall_seconds > 10
        labels:
          severity: critical
        annotations:
          summary: A node commits or applies nothing.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has made no progress for {{ printf "%.0f" $value }} s. `rkv status` names the cause.'

      # A peer gets a minute if it refuses connections, or is silent while a member is down: it is usually restarting.
      - alert: RkvPeerStalls
        expr: |
          max by (job, peer, cause) (
            rkv_raft_peer_stall_seconds{cause!~"refused|silent|unreachable"} > 10
            or (rkv_raft_peer_stall_seconds{cause=~"silent|unreachable"} > 10 unless on (job) up == 0)
            or rkv_raft_peer_stall_seconds > 60
          )
        labels:
          severity: warning
        annotations:
          summary: A peer makes no progress.
          description: 'Cluster {{ $labels.job }}: node {{ $labels.peer }} has made no progress for {{ printf "%.0f" $value }} s (cause: {{ $labels.cause }}). `rkv status` says more.'

      - alert: RkvFrequentLeaderChanges
        expr: max by (job) (increase(rkv_raft_leader_changes_total[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader changes often.
          description: 'Cluster {{ $labels.job }}: {{ printf "%.3g" $value }} leader changes within 15 minutes. Check for slow disks and packet loss, or increase the election timeout.'

      - alert: RkvNodeStopped
        expr: rkv_raft_stopped == 1 or rkv_log_failed == 1
        labels:
          severity: critical
        annotations:
          summary: An error has stopped a node.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has stopped. GET /health returns the reason. Fix it and restart the node.'

      - alert: RkvQuarantined
        expr: rkv_fsm_quarantined == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The state of a node is wrong or missing.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has another state than the majority or lost it, and was not repaired within a minute. GET /health returns the reason.'

      - alert: RkvModulesDiffer
        expr: count by (job, machine) (count by (job, machine, sha256) (rkv_fsm_module_info)) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Nodes run different state machines.
          description: 'Cluster {{ $labels.job }}: {{ $value }} different modules are active. A node is far behind, or has stopped applying.'

      - alert: RkvSlowFsync
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(rkv_log_fsync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk is slow.
          description: 'Cluster {{ $labels.job }}: one fsync in a hundred takes {{ printf "%.3g" $value }} s on {{ $labels.instance }}.'

      - alert: RkvSlowFsync
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(rkv_log_fsync_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The disk is slower than an election.
          description: 'Cluster {{ $labels.job }}: one fsync in a hundred takes {{ printf "%.3g" $value }} s on {{ $labels.instance }}.'

      - alert: RkvDiskStalled
        expr: rkv_log_running_commit_seconds > 5
        labels:
          severity: critical
        annotations:
          summary: The disk hangs.
          description: 'Cluster {{ $labels.job }}: a write of {{ $labels.instance }} has been waiting for its disk for {{ printf "%.3g" $value }} s.'

      - alert: RkvSlowCommits
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(rkv_log_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commits of the log are slow.
          description: 'Cluster {{ $labels.job }}: one commit in a hundred takes {{ printf "%.3g" $value }} s on {{ $labels.instance }}.'

      - alert: RkvSlowPeer
        expr: histogram_quantile(0.99, sum by (job, instance, peer, le) (rate(rkv_raft_peer_round_trip_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A peer answers slowly.
          description: 'Cluster {{ $labels.job }}: one heartbeat in a hundred from {{ $labels.instance }} to node {{ $labels.peer }} takes {{ printf "%.3g" $value }} s.'

      - alert: RkvPeerLags
        expr: rkv_raft_peer_lag_entries > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A peer is far behind.
          description: 'Cluster {{ $labels.job }}: node {{ $labels.peer }} is {{ $value }} entries behind its leader.'

      - alert: RkvApplyLags
        expr: rkv_raft_committed_index - rkv_raft_applied_index > 5000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The state machine is too slow.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has {{ $value }} committed entries to apply.'

      - alert: RkvProposalsFail
        expr: rate(rkv_raft_proposals_failed_total[15m]) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Writes fail.
          description: 'Cluster {{ $labels.job }}: {{ printf "%.3g" $value }} proposals a second fail on {{ $labels.instance }}.'

      - alert: RkvTraps
        expr: rate(rkv_fsm_traps_total[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commands trap.
          description: 'Cluster {{ $labels.job }}: {{ printf "%.3g" $value }} commands a second trap on {{ $labels.instance }}, and the instance is rebuilt each time. The module has a bug.'

      - alert: RkvMemoryNearLimit
        expr: rkv_fsm_memory_bytes / rkv_fsm_memory_limit_bytes > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The state machine is nearly full.
          description: 'Cluster {{ $labels.job }}: {{ $value | humanizePercentage }} of the module''s memory is in use on {{ $labels.instance }}. Commands are refused from 90% on.'

      - alert: RkvMachineNeedsAttention
        expr: rkv_fsm_warnings > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A state machine has a problem, such as a timer or job that panics.
          description: 'Cluster {{ $labels.job }}: `rkv status` and /readyz of {{ $labels.instance }} say what it is.'

      - alert: RkvOutboxIsNotDelivered
        expr: max by (job, machine, outbox) (rkv_outbox_age_seconds) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A message of an outbox has waited for more than 15 minutes.
          description: 'Cluster {{ $labels.job }}: check the relay and the receiver of {{ $labels.outbox }}, and `rkv machine describe {{ $labels.machine }}`.'

      - alert: RkvQuotaNearLimit
        expr: rkv_map_used_bytes / rkv_map_quota_bytes > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A stored machine is near its quota.
          description: 'Cluster {{ $labels.job }}: {{ $value | humanizePercentage }} of the quota is in use on {{ $labels.instance }}. Puts of keys are refused from 90% on.'

      - alert: RkvDiskRoomLow
        expr: rkv_disk_room_bytes < clamp_max(rkv_disk_size_bytes / 32, 1024 * 1024 * 1024)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A disk has little room for more writes.
          description: 'Cluster {{ $labels.job }}: free some space on the disk of {{ $labels.instance }}. Writes are refused once a majority has no room.'

      - alert: RkvFlushWaitsForDisk
        expr: rkv_map_waiting_for_disk == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The state cannot be written, because the disk is full.
          description: 'Cluster {{ $labels.job }}: free some space on the disk of {{ $labels.instance }}. The node then goes on by itself.'

      - alert: RkvFileDescriptors
        expr: process_open_fds{job=~"rkv.*"} / process_max_fds{job=~"rkv.*"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A node is running out of open files.
          description: 'Cluster {{ $labels.job }}: {{ $value | humanizePercentage }} of the open files are in use on {{ $labels.instance }}. A node stops if it cannot open files.'

      - alert: RkvHttpErrors
        expr: |
          sum by (job, instance, route) (rate(rkv_http_requests_total{code=~"5..",route!~"/(health|livez|readyz)"}[5m]))
            / sum by (job, instance, route) (rate(rkv_http_requests_total{route!~"/(health|livez|readyz)"}[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests fail.
          description: 'Cluster {{ $labels.job }}: {{ $value | humanizePercentage }} of the requests to {{ $labels.route }} on {{ $labels.instance }} fail.'

      - alert: RkvOpen
        expr: rkv_open == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Anybody can change everything.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} can be reached from other machines and has no users.'

      - alert: RkvCertificateEnds
        expr: rkv_tls_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A certificate or CA expires within 14 days, or has expired.
          description: 'Cluster {{ $labels.job }}: `rkv status` names the certificate of {{ $labels.instance }}. Time left: {{ $value | humanizeDuration }}.'

      - alert: RkvAuditLinesLost
        expr: increase(rkv_audit_lines_lost_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The audit log has gaps.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} could not write {{ printf "%.0f" $value }} lines of its audit log.'

      - alert: RkvArchiveIsBehind
        # Only the node that the archiver asks knows the time, and it forgets the time at a restart.
        expr: time() - max by (job) (max_over_time(rkv_archive_timestamp_seconds[1d])) > 300
        labels:
          severity: warning
        annotations:
          summary: The archive lacks the last five minutes.
          description: 'Cluster {{ $labels.job }}: read the output of `rkv archive run`. It is behind by {{ $value | humanizeDuration }}.'

      - alert: RkvArchiveHasFaults
        expr: max by (job) (rkv_archive_faults) > 0
        labels:
          severity: warning
        annotations:
          summary: The archive has a damaged object or a new gap.
          description: 'Cluster {{ $labels.job }}: `rkv archive status` tells which moments cannot be restored.'
