//! The container test cases, which run both with and without root privileges.

mod commands;
mod files;
mod images;
mod running;
mod streams;
mod supervision;

use crate::support::Case;

macro_rules! cases {
    ($($module:ident { $($name:ident),* $(,)? })*) => {
        pub const ALL: &[Case] = &[$($((stringify!($name), |lab| Box::pin($module::$name(lab))),)*)*];
    };
}

cases! {
    running {
        a_command_runs_and_its_output_and_status_are_kept,
        environment_user_directory_and_hostname_are_as_configured,
        a_container_has_dockers_capabilities_and_masked_paths_and_cannot_gain_privileges,
        between_set_up_and_start_the_network_namespace_exists_and_nothing_runs,
        a_program_that_does_not_exist_fails_the_start_with_127_and_leaves_the_container_created,
        limits_are_enforced_as_root_and_accepted_without,
        an_exec_needs_no_more_processes_than_its_own,
        device_nodes_created_in_a_container_cannot_be_opened,
        binds_volumes_and_tmpfs_are_mounted_and_read_only_is_enforced,
        an_empty_volume_is_populated_from_the_image,
        a_missing_bind_source_is_refused,
        a_container_started_again_keeps_its_files,
        an_unmapped_user_is_refused_clearly_and_a_mapped_one_runs,
        conflicts_and_unknown_names_are_refused,
        hosts_and_resolver_can_be_set_while_it_runs,
    }
    commands {
        the_images_have_their_own_network_commands_first_on_the_path,
        curl_fetches_from_the_web_server_and_uses_curls_exit_codes,
        nc_reports_open_and_closed_udp_and_tcp_ports,
        ping_counts_its_replies,
        ping_as_pid_1_prints_its_summary_when_stopped,
        ping_needs_no_capability_where_the_kernel_has_a_socket_for_it,
        nslookup_reports_unreachable_servers,
    }
    streams {
        an_exec_has_its_own_output_status_input_and_terminal,
        an_exec_fails_to_start_without_its_program_or_directory,
        an_exec_outlives_its_client_and_its_exit_is_reported,
        an_exec_of_ten_megabytes_loses_nothing,
        a_terminal_container_is_attached_to_resized_and_answers,
        stdin_reaches_the_container_and_closes_with_the_first_client,
        logs_follow_tail_and_filter_in_order,
    }
    supervision {
        stop_sends_the_configured_signal_and_kills_after_the_grace_period,
        a_restarted_daemon_finds_running_and_finished_containers,
        killing_the_shim_kills_the_container_and_is_reported,
        events_report_every_change_in_order,
        the_web_server_becomes_healthy_and_identifies_itself,
        the_unhealthy_web_server_is_found_unhealthy_and_the_crashing_one_exits_with_one,
        many_containers_start_and_exit_concurrently,
        the_slow_web_server_is_starting_first_and_healthy_later,
        the_small_init_reaps_orphans_and_passes_signals_on,
        an_exec_racing_with_container_exit_leaks_nothing,
        top_and_stats_see_all_processes,
        a_paused_container_uses_no_cpu_until_resumed_or_stopped,
        measure,
    }
    files {
        files_are_copied_in_and_out_whether_a_container_runs_or_not,
        copies_cannot_escape_the_container,
        the_kernels_files_are_neither_read_nor_written_by_a_copy,
        a_copy_shows_volumes_and_respects_what_is_read_only,
        changes_exclude_mount_points_created_by_the_engine,
    }
    images {
        a_saved_image_loads_and_runs_with_its_settings_and_whiteouts,
        a_mount_point_may_be_a_dangling_symlink,
        an_oci_archive_loads_and_is_found_by_name_digest_and_id,
        damaged_and_hostile_archives_are_refused_and_change_nothing,
        a_symlink_cannot_lead_out_of_its_layer,
        truncated_archives_are_rejected,
        an_image_in_use_is_not_removed_unless_forced,
        a_loaded_image_is_saved_with_its_layers_byte_for_byte,
        a_built_in_image_still_runs_after_save_and_load,
        randomly_corrupted_archives_load_atomically,
    }
}
