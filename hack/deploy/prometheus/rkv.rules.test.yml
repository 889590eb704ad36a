# Tests of the alerts: promtool test rules rkv.rules.test.yml
rule_files:
  - rkv.rules.yml

evaluation_interval: 1m

tests:
  # A healthy cluster, with values just below the limits.
  - interval: 1m
    input_series:
      - series: 'up{job="rkv",instance="a"}'
        values: '1+0x40'
      - series: 'rkv_raft_has_leader{job="rkv",instance="a"}'
        values: '1+0x40'
      - series: 'rkv_raft_leader_changes_total{job="rkv",instance="a"}'
        values: '1+0x40'
      - series: 'rkv_raft_stopped{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_log_failed{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_fsm_quarantined{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_fsm_module_info{job="rkv",instance="a",sha256="m"}'
        values: '1+0x40'
      - series: 'rkv_log_running_commit_seconds{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="a",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="a",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="a",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="a",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_raft_committed_index{job="rkv",instance="a"}'
        values: '5000+1000x40'
      - series: 'rkv_raft_applied_index{job="rkv",instance="a"}'
        values: '0+1000x40'
      - series: 'rkv_raft_proposals_failed_total{job="rkv",instance="a"}'
        values: '0+60x40'
      - series: 'rkv_fsm_traps_total{job="rkv",instance="a"}'
        values: '0+1x40'
      - series: 'rkv_fsm_memory_bytes{job="rkv",instance="a"}'
        values: '79+0x40'
      - series: 'rkv_fsm_memory_limit_bytes{job="rkv",instance="a"}'
        values: '100+0x40'
      - series: 'process_open_fds{job="rkv",instance="a"}'
        values: '79+0x40'
      - series: 'process_max_fds{job="rkv",instance="a"}'
        values: '100+0x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="a",route="/keys/{key}",code="200"}'
        values: '0+96x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="a",route="/keys/{key}",code="503"}'
        values: '0+4x40'
      - series: 'up{job="rkv",instance="b"}'
        values: '1+0x40'
      - series: 'rkv_raft_has_leader{job="rkv",instance="b"}'
        values: '1+0x40'
      - series: 'rkv_raft_leader_changes_total{job="rkv",instance="b"}'
        values: '1+0x40'
      - series: 'rkv_raft_stopped{job="rkv",instance="b"}'
        values: '0+0x40'
      - series: 'rkv_log_failed{job="rkv",instance="b"}'
        values: '0+0x40'
      - series: 'rkv_fsm_quarantined{job="rkv",instance="b"}'
        values: '0+0x40'
      - series: 'rkv_fsm_module_info{job="rkv",instance="b",sha256="m"}'
        values: '1+0x40'
      - series: 'rkv_log_running_commit_seconds{job="rkv",instance="b"}'
        values: '0+0x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="b",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="b",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="b",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="b",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_raft_committed_index{job="rkv",instance="b"}'
        values: '5000+1000x40'
      - series: 'rkv_raft_applied_index{job="rkv",instance="b"}'
        values: '0+1000x40'
      - series: 'rkv_raft_proposals_failed_total{job="rkv",instance="b"}'
        values: '0+60x40'
      - series: 'rkv_fsm_traps_total{job="rkv",instance="b"}'
        values: '0+1x40'
      - series: 'rkv_fsm_memory_bytes{job="rkv",instance="b"}'
        values: '79+0x40'
      - series: 'rkv_fsm_memory_limit_bytes{job="rkv",instance="b"}'
        values: '100+0x40'
      - series: 'process_open_fds{job="rkv",instance="b"}'
        values: '79+0x40'
      - series: 'process_max_fds{job="rkv",instance="b"}'
        values: '100+0x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="b",route="/keys/{key}",code="200"}'
        values: '0+96x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="b",route="/keys/{key}",code="503"}'
        values: '0+4x40'
      - series: 'up{job="rkv",instance="c"}'
        values: '1+0x40'
      - series: 'rkv_raft_has_leader{job="rkv",instance="c"}'
        values: '1+0x40'
      - series: 'rkv_raft_leader_changes_total{job="rkv",instance="c"}'
        values: '1+0x40'
      - series: 'rkv_raft_stopped{job="rkv",instance="c"}'
        values: '0+0x40'
      - series: 'rkv_log_failed{job="rkv",instance="c"}'
        values: '0+0x40'
      - series: 'rkv_fsm_quarantined{job="rkv",instance="c"}'
        values: '0+0x40'
      - series: 'rkv_fsm_module_info{job="rkv",instance="c",sha256="m"}'
        values: '1+0x40'
      - series: 'rkv_log_running_commit_seconds{job="rkv",instance="c"}'
        values: '0+0x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="c",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="c",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="c",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="c",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_raft_committed_index{job="rkv",instance="c"}'
        values: '5000+1000x40'
      - series: 'rkv_raft_applied_index{job="rkv",instance="c"}'
        values: '0+1000x40'
      - series: 'rkv_raft_proposals_failed_total{job="rkv",instance="c"}'
        values: '0+60x40'
      - series: 'rkv_fsm_traps_total{job="rkv",instance="c"}'
        values: '0+1x40'
      - series: 'rkv_fsm_memory_bytes{job="rkv",instance="c"}'
        values: '79+0x40'
      - series: 'rkv_fsm_memory_limit_bytes{job="rkv",instance="c"}'
        values: '100+0x40'
      - series: 'process_open_fds{job="rkv",instance="c"}'
        values: '79+0x40'
      - series: 'process_max_fds{job="rkv",instance="c"}'
        values: '100+0x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="c",route="/keys/{key}",code="200"}'
        values: '0+96x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="c",route="/keys/{key}",code="503"}'
        values: '0+4x40'
      - series: 'rkv_raft_peer_lag_entries{job="rkv",instance="a",peer="2"}'
        values: '10000+0x40'
      - series: 'rkv_raft_peer_round_trip_seconds_bucket{job="rkv",instance="a",peer="2",le="0.1"}'
        values: '0+60x40'
      - series: 'rkv_raft_peer_round_trip_seconds_bucket{job="rkv",instance="a",peer="2",le="+Inf"}'
        values: '0+60x40'
    alert_rule_test:
      - eval_time: 40m
        alertname: RkvInsufficientMembers
      - eval_time: 40m
        alertname: RkvMemberDown
      - eval_time: 40m
        alertname: RkvNoLeader
      - eval_time: 40m
        alertname: RkvFrequentLeaderChanges
      - eval_time: 40m
        alertname: RkvNodeStopped
      - eval_time: 40m
        alertname: RkvQuarantined
      - eval_time: 40m
        alertname: RkvModulesDiffer
      - eval_time: 40m
        alertname: RkvSlowFsync
      - eval_time: 40m
        alertname: RkvDiskStalled
      - eval_time: 40m
        alertname: RkvSlowCommits
      - eval_time: 40m
        alertname: RkvSlowPeer
      - eval_time: 40m
        alertname: RkvPeerLags
      - eval_time: 40m
        alertname: RkvApplyLags
      - eval_time: 40m
        alertname: RkvProposalsFail
      - eval_time: 40m
        alertname: RkvTraps
      - eval_time: 40m
        alertname: RkvMemoryNearLimit
      - eval_time: 40m
        alertname: RkvFileDescriptors
      - eval_time: 40m
        alertname: RkvHttpErrors

  # The disk of node 2 freezes, node 3 restarts, and the cluster commits nothing.
  - interval: 1m
    input_series:
      - series: 'rkv_raft_commit_stall_seconds{job="rkv",instance="a"}'
        values: '10 11'
      - series: 'rkv_raft_peer_stall_seconds{job="rkv",instance="a",peer="2",cause="disk"}'
        values: '10 11'
      - series: 'rkv_raft_peer_stall_seconds{job="rkv",instance="a",peer="3",cause="refused"}'
        values: '10 60'
    alert_rule_test:
      - eval_time: 0m
        alertname: RkvNoProgress
      - eval_time: 0m
        alertname: RkvPeerStalls
      - eval_time: 1m
        alertname: RkvNoProgress
        exp_alerts:
          - exp_labels:
              severity: critical
              job: rkv
              instance: a
            exp_annotations:
              summary: A node commits or applies nothing.
              description: 'Cluster rkv: a has made no progress for 11 s. `rkv status` names the cause.'
      - eval_time: 1m
        alertname: RkvPeerStalls
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              peer: '2'
              cause: disk
            exp_annotations:
              summary: A peer makes no progress.
              description: 'Cluster rkv: node 2 has made no progress for 11 s (cause: disk). `rkv status` says more.'

  # The host of node 2 reboots.
  - interval: 1m
    input_series:
      - series: 'up{job="rkv",instance="b"}'
        values: '0 0'
      - series: 'rkv_raft_peer_stall_seconds{job="rkv",instance="a",peer="2",cause="unreachable"}'
        values: '11 60'
    alert_rule_test:
      - eval_time: 1m
        alertname: RkvPeerStalls

  # Two of three nodes are down.
  - interval: 1m
    input_series:
      - series: 'up{job="rkv",instance="a"}'
        values: '1+0x40'
      - series: 'up{job="rkv",instance="b"}'
        values: '1 0+0x40'
      - series: 'up{job="rkv",instance="c"}'
        values: '1 0+0x40'
    alert_rule_test:
      - eval_time: 3m
        alertname: RkvInsufficientMembers
      - eval_time: 5m
        alertname: RkvInsufficientMembers
        exp_alerts:
          - exp_labels:
              severity: critical
              job: rkv
            exp_annotations:
              summary: Fewer nodes than a quorum are up.
              description: 'Cluster rkv: only 1 nodes answer. Writes fail until a majority is back.'
      - eval_time: 7m
        alertname: RkvMemberDown
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: b
            exp_annotations:
              summary: A node does not answer.
              description: 'Cluster rkv: b does not answer.'
          - exp_labels:
              severity: warning
              job: rkv
              instance: c
            exp_annotations:
              summary: A node does not answer.
              description: 'Cluster rkv: c does not answer.'

  # One node for which most alerts fire.
  - interval: 1m
    input_series:
      - series: 'rkv_raft_has_leader{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_raft_stopped{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_log_failed{job="rkv",instance="a"}'
        values: '1+0x40'
      - series: 'rkv_fsm_quarantined{job="rkv",instance="a"}'
        values: '1+0x40'
      - series: 'rkv_raft_leader_changes_total{job="rkv",instance="a"}'
        values: '0+1x40'
      - series: 'rkv_fsm_module_info{job="rkv",instance="a",sha256="m"}'
        values: '1+0x40'
      - series: 'rkv_fsm_module_info{job="rkv",instance="b",sha256="n"}'
        values: '1+0x40'
      - series: 'rkv_log_running_commit_seconds{job="rkv",instance="a"}'
        values: '6+0x40'
      - series: 'rkv_raft_committed_index{job="rkv",instance="a"}'
        values: '5001+0x40'
      - series: 'rkv_raft_applied_index{job="rkv",instance="a"}'
        values: '0+0x40'
      - series: 'rkv_raft_peer_lag_entries{job="rkv",instance="a",peer="2"}'
        values: '10001+0x40'
      - series: 'rkv_raft_proposals_failed_total{job="rkv",instance="a"}'
        values: '0+360x40'
      - series: 'rkv_fsm_traps_total{job="rkv",instance="a"}'
        values: '0+12x40'
      - series: 'rkv_fsm_memory_bytes{job="rkv",instance="a"}'
        values: '85+0x40'
      - series: 'rkv_fsm_memory_limit_bytes{job="rkv",instance="a"}'
        values: '100+0x40'
      - series: 'process_open_fds{job="rkv",instance="a"}'
        values: '90+0x40'
      - series: 'process_max_fds{job="rkv",instance="a"}'
        values: '100+0x40'
      - series: 'process_open_fds{job="other",instance="x"}'
        values: '90+0x40'
      - series: 'process_max_fds{job="other",instance="x"}'
        values: '100+0x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="a",route="/keys/{key}",code="200"}'
        values: '0+90x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="a",route="/keys/{key}",code="503"}'
        values: '0+10x40'
      - series: 'rkv_http_requests_total{job="rkv",instance="a",route="/readyz",code="503"}'
        values: '0+10x40'
    alert_rule_test:
      - eval_time: 0m
        alertname: RkvNoLeader
      - eval_time: 1m
        alertname: RkvNoLeader
        exp_alerts:
          - exp_labels:
              severity: critical
              job: rkv
              instance: a
            exp_annotations:
              summary: A node has no leader.
              description: 'Cluster rkv: a has had no leader for a minute.'
      - eval_time: 0m
        alertname: RkvNodeStopped
        exp_alerts:
          - exp_labels:
              severity: critical
              job: rkv
              instance: a
            exp_annotations:
              summary: An error has stopped a node.
              description: 'Cluster rkv: a has stopped. GET /health returns the reason. Fix it and restart the node.'
      - eval_time: 0m
        alertname: RkvQuarantined
      - eval_time: 1m
        alertname: RkvQuarantined
        exp_alerts:
          - exp_labels:
              severity: critical
              job: rkv
              instance: a
            exp_annotations:
              summary: The state of a node is wrong or missing.
              description: 'Cluster rkv: a has another state than the majority or lost it, and was not repaired within a minute. GET /health returns the reason.'
      - eval_time: 30m
        alertname: RkvFrequentLeaderChanges
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
            exp_annotations:
              summary: The leader changes often.
              description: 'Cluster rkv: 15 leader changes within 15 minutes. Check for slow disks and packet loss, or increase the election timeout.'
      - eval_time: 5m
        alertname: RkvModulesDiffer
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
            exp_annotations:
              summary: Nodes run different state machines.
              description: 'Cluster rkv: 2 different modules are active. A node is far behind, or has stopped applying.'
      - eval_time: 0m
        alertname: RkvDiskStalled
        exp_alerts:
          - exp_labels:
              severity: critical
              job: rkv
              instance: a
            exp_annotations:
              summary: The disk hangs.
              description: 'Cluster rkv: a write of a has been waiting for its disk for 6 s.'
      - eval_time: 5m
        alertname: RkvApplyLags
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: The state machine is too slow.
              description: 'Cluster rkv: a has 5001 committed entries to apply.'
      - eval_time: 5m
        alertname: RkvPeerLags
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
              peer: '2'
            exp_annotations:
              summary: A peer is far behind.
              description: 'Cluster rkv: node 2 is 10001 entries behind its leader.'
      - eval_time: 40m
        alertname: RkvProposalsFail
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: Writes fail.
              description: 'Cluster rkv: 6 proposals a second fail on a.'
      - eval_time: 20m
        alertname: RkvTraps
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: Commands trap.
              description: 'Cluster rkv: 0.2 commands a second trap on a, and the instance is rebuilt each time. The module has a bug.'
      - eval_time: 10m
        alertname: RkvMemoryNearLimit
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: The state machine is nearly full.
              description: 'Cluster rkv: 85% of the module''s memory is in use on a. Commands are refused from 90% on.'
      - eval_time: 10m
        alertname: RkvFileDescriptors
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: A node is running out of open files.
              description: 'Cluster rkv: 90% of the open files are in use on a. A node stops if it cannot open files.'
      - eval_time: 20m
        alertname: RkvHttpErrors
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
              route: /keys/{key}
            exp_annotations:
              summary: Requests fail.
              description: 'Cluster rkv: 10% of the requests to /keys/{key} on a fail.'

  # A slow disk and a slow peer.
  - interval: 1m
    input_series:
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="a",le="0.5"}'
        values: '0+0x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="a",le="2"}'
        values: '0+60x40'
      - series: 'rkv_log_fsync_seconds_bucket{job="rkv",instance="a",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="a",le="0.25"}'
        values: '0+0x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="a",le="0.5"}'
        values: '0+60x40'
      - series: 'rkv_log_commit_seconds_bucket{job="rkv",instance="a",le="+Inf"}'
        values: '0+60x40'
      - series: 'rkv_raft_peer_round_trip_seconds_bucket{job="rkv",instance="a",peer="2",le="0.125"}'
        values: '0+0x40'
      - series: 'rkv_raft_peer_round_trip_seconds_bucket{job="rkv",instance="a",peer="2",le="0.25"}'
        values: '0+60x40'
      - series: 'rkv_raft_peer_round_trip_seconds_bucket{job="rkv",instance="a",peer="2",le="+Inf"}'
        values: '0+60x40'
    alert_rule_test:
      - eval_time: 20m
        alertname: RkvSlowFsync
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: The disk is slow.
              description: 'Cluster rkv: one fsync in a hundred takes 1.98 s on a.'
          - exp_labels:
              severity: critical
              job: rkv
              instance: a
            exp_annotations:
              summary: The disk is slower than an election.
              description: 'Cluster rkv: one fsync in a hundred takes 1.98 s on a.'
      - eval_time: 20m
        alertname: RkvSlowCommits
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
            exp_annotations:
              summary: Commits of the log are slow.
              description: 'Cluster rkv: one commit in a hundred takes 0.497 s on a.'
      - eval_time: 20m
        alertname: RkvSlowPeer
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rkv
              instance: a
              peer: '2'
            exp_annotations:
              summary: A peer answers slowly.
              description: 'Cluster rkv: one heartbeat in a hundred from a to node 2 takes 0.249 s.'

  # A stored machine near its quota on one node, and one on a full disk on another.
  - interval: 1m
    input_series:
      - series: 'rkv_map_used_bytes{job="rkv",instance="a"}'
        values: '85+0x20'
      - series: 'rkv_map_used_bytes{job="rkv",instance="b"}'
        values: '79+0x20'
      - series: 'rkv_map_quota_bytes{job="rkv",instance="a"}'
        values: '100+0x20'
      - series: 'rkv_map_quota_bytes{job="rkv",instance="b"}'
        values: '100+0x20'
      - series: 'rkv_map_waiting_for_disk{job="rkv",instance="a"}'
        values: '0+0x20'
      - series: 'rkv_map_waiting_for_disk{job="rkv",instance="b"}'
        values: '1+0x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: RkvQuotaNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv, instance: a }
            exp_annotations:
              summary: A stored machine is near its quota.
              description: 'Cluster rkv: 85% of the quota is in use on a. Puts of keys are refused from 90% on.'
      - eval_time: 20m
        alertname: RkvFlushWaitsForDisk
        exp_alerts:
          - exp_labels: { severity: critical, job: rkv, instance: b }
            exp_annotations:
              summary: The state cannot be written, because the disk is full.
              description: 'Cluster rkv: free some space on the disk of b. The node then goes on by itself.'

  # Little room on a disk of 6 GB, and enough on one of 1 TB.
  - interval: 1m
    input_series:
      - series: 'rkv_disk_room_bytes{job="rkv",instance="a"}'
        values: '130000000+0x20'
      - series: 'rkv_disk_size_bytes{job="rkv",instance="a"}'
        values: '6000000000+0x20'
      - series: 'rkv_disk_room_bytes{job="rkv",instance="b"}'
        values: '2000000000+0x20'
      - series: 'rkv_disk_size_bytes{job="rkv",instance="b"}'
        values: '1000000000000+0x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: RkvDiskRoomLow
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv, instance: a }
            exp_annotations:
              summary: A disk has little room for more writes.
              description: 'Cluster rkv: free some space on the disk of a. Writes are refused once a majority has no room.'

  # A warning that lasts, and one that ends.
  - interval: 1m
    input_series:
      - series: 'rkv_fsm_warnings{job="rkv",instance="a",machine="seats"}'
        values: '1+0x20'
      - series: 'rkv_fsm_warnings{job="rkv",instance="a"}'
        values: '1+0x5 0+0x15'
    alert_rule_test:
      - eval_time: 20m
        alertname: RkvMachineNeedsAttention
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv, instance: a, machine: seats }
            exp_annotations:
              summary: A state machine has a problem, such as a timer or job that panics.
              description: 'Cluster rkv: `rkv status` and /readyz of a say what it is.'

  # An outbox without a relay, as two nodes report it, and a busy outbox.
  - interval: 1m
    input_series:
      - series: 'rkv_outbox_age_seconds{job="rkv",instance="a",machine="seats",outbox="mail"}'
        values: '0+60x30'
      - series: 'rkv_outbox_age_seconds{job="rkv",instance="b",machine="seats",outbox="mail"}'
        values: '0+60x30'
      - series: 'rkv_outbox_age_seconds{job="rkv",instance="a",machine="seats",outbox="feed"}'
        values: '5+0x30'
    alert_rule_test:
      - eval_time: 30m
        alertname: RkvOutboxIsNotDelivered
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv, machine: seats, outbox: mail }
            exp_annotations:
              summary: A message of an outbox has waited for more than 15 minutes.
              description: 'Cluster rkv: check the relay and the receiver of mail, and `rkv machine describe seats`.'

  # A certificate for joins that expires beside a valid one for clients.
  - interval: 1m
    input_series:
      - series: 'rkv_tls_expiry_timestamp_seconds{job="rkv",instance="a",certificate="join"}'
        values: '87600+0x20'
      - series: 'rkv_tls_expiry_timestamp_seconds{job="rkv",instance="a",certificate="server"}'
        values: '9000000+0x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: RkvCertificateEnds
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv, instance: a, certificate: join }
            exp_annotations:
              summary: A certificate or CA expires within 14 days, or has expired.
              description: 'Cluster rkv: `rkv status` names the certificate of a. Time left: 1d 0h 0m 0s.'

  - interval: 1m
    input_series:
      - series: 'rkv_archive_faults{job="rkv",instance="a"}'
        values: '0 0 1 1'
    alert_rule_test:
      - eval_time: 1m
        alertname: RkvArchiveHasFaults
      - eval_time: 3m
        alertname: RkvArchiveHasFaults
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv }
            exp_annotations:
              summary: The archive has a damaged object or a new gap.
              description: 'Cluster rkv: `rkv archive status` tells which moments cannot be restored.'

  # The archiver moves from a to b, and stops after ten minutes. Then b restarts.
  - interval: 1m
    input_series:
      - series: 'rkv_archive_timestamp_seconds{job="rkv",instance="a"}'
        values: '0 60+0x20'
      - series: 'rkv_archive_timestamp_seconds{job="rkv",instance="b"}'
        values: '_ _ 120+60x8 stale'
    alert_rule_test:
      - eval_time: 14m
        alertname: RkvArchiveIsBehind
      - eval_time: 20m
        alertname: RkvArchiveIsBehind
        exp_alerts:
          - exp_labels: { severity: warning, job: rkv }
            exp_annotations:
              summary: The archive lacks the last five minutes.
              description: 'Cluster rkv: read the output of `rkv archive run`. It is behind by 10m 0s.'
