//! Reshapes Nacre's replies where Ceph's differ.

use super::Reply;
use crate::Result;
use nacre_admin::text::{Table, cell, human_bytes};
use nacre_client::Cluster;
use serde_json::{Value, json};

fn items(list: &mut Value) -> &mut [Value] {
    list.as_array_mut().map_or(&mut [], |list| list)
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

fn ratio(part: u64, whole: u64) -> Value {
    (part as f64 / whole.max(1) as f64).into()
}

pub async fn adapt(cluster: &Cluster, command: &str, reply: &mut Reply) -> Result<()> {
    let Reply { json, text, .. } = reply;
    match command {
        "config generate-minimal-conf" => {
            let hosts: Vec<_> =
                items(&mut json["mons"]).iter().map(|it| cell(&it["addr"])).collect();
            *text = format!(
                "[global]\n\tfsid = {}\n\tmon_host = {}\n",
                cluster.fsid(),
                hosts.join(",")
            );
            *json = text.as_str().into();
        }
        "df" => space(json),
        "mon dump" => monmap(json),
        "quorum_status" => monmap(&mut json["monmap"]),
        "osd blocklist ls" => items(json)
            .iter_mut()
            .for_each(|it| *it = json!({"addr": it["client"], "until": until(it)})),
        "osd dump" => {
            items(&mut json["pools"]).iter_mut().for_each(pool);
            let fences =
                items(&mut json["blocklist"]).iter().map(|it| (cell(&it["client"]), until(it)));
            json["blocklist"] = fences.collect();
        }
        "osd lspools" => {
            let pools = items(json);
            pools.sort_by_key(|it| number(&it["pool_id"]));
            *text = pools
                .iter()
                .map(|it| format!("{} {}\n", it["pool_id"], cell(&it["pool_name"])))
                .collect();
            pools.iter_mut().for_each(|it| {
                *it = json!({"poolnum": it["pool_id"], "poolname": it["pool_name"]})
            });
        }
        "osd pool ls" => items(json).iter_mut().filter(|it| it.is_object()).for_each(pool),
        "osd pool get-quota" => {
            let pools = cluster.ask(&nacre_admin::status::Df { detail: false }).await?.pools;
            let used = pools.iter().find(|it| json["pool_id"] == it.id).map(|it| &it.stats);
            *json = json!({
                "pool_name": json["pool_name"],
                "pool_id": json["pool_id"],
                "quota_max_objects": json["quota_max_objects"],
                "quota_max_bytes": json["quota_max_bytes"],
                "current_num_objects": used.map_or(0, |it| it.objects),
                "current_num_bytes": used.map_or(0, |it| it.stored),
            });
            *text = nacre_admin::text::outline(json);
        }
        "osd status" => osd_status(cluster, reply).await?,
        "osd blocklist" | "osd pool create" => (*json, *text) = Default::default(),
        _ => {}
    }
    Ok(())
}

fn until(fence: &Value) -> String {
    let time = nacre_admin::text::utc(number(&fence["until_ms"])).replace(' ', "T");
    format!("{time:.19}.000000+0000")
}

fn space(json: &mut Value) {
    let totals = &mut json["stats"];
    let used = number(&totals["total_used_bytes"]);
    totals["total_used_raw_bytes"] = used.into();
    totals["total_used_raw_ratio"] = ratio(used, number(&totals["total_bytes"]));
    for stats in items(&mut json["pools"]).iter_mut().map(|pool| &mut pool["stats"]) {
        let stored = number(&stats["stored"]);
        stats["kb_used"] = number(&stats["bytes_used"]).div_ceil(1024).into();
        stats["percent_used"] = ratio(stored, stored.saturating_add(number(&stats["max_avail"])));
    }
}

fn monmap(json: &mut Value) {
    let (names, mut ranks) = (json["quorum"].as_array().cloned(), Vec::new());
    for monitor in items(&mut json["mons"]) {
        let address = cell(&monitor["addr"]);
        monitor["public_addrs"] = json!({"addrvec": [{"type": "v2", "addr": address, "nonce": 0}]});
        monitor["addr"] = format!("{address}/0").into();
        monitor["public_addr"] = monitor["addr"].clone();
        if names.as_ref().is_some_and(|names| names.contains(&monitor["name"])) {
            ranks.push(monitor["rank"].clone());
        }
    }
    if names.is_some() {
        json["quorum"] = ranks.into();
    }
}

fn pool(json: &mut Value) {
    json["pool"] = json["pool_id"].clone();
    json["type"] = if json["type"] == "replicated" { 1 } else { 3 }.into();
    let applications =
        items(&mut json["application_metadata"]).iter().map(|it| (cell(it), json!({})));
    json["application_metadata"] = applications.collect();
    json["removed_snaps"] = json["removed_snaps"].to_string().into();
}

async fn osd_status(cluster: &Cluster, reply: &mut Reply) -> Result<()> {
    let osds = cluster.ask(&nacre_admin::osd::Dump { epoch: None }).await?.osds;
    let (mut table, mut rows) = (Table::new(&["ID", "HOST", "USED", "AVAIL", "STATE"]), Vec::new());
    for node in items(&mut reply.json["nodes"]) {
        let Some(osd) = osds.iter().find(|osd| node["id"] == osd.osd) else { continue };
        let state: &[&str] = if osd.up == 1 { &["exists", "up"] } else { &["exists"] };
        let [used, free] = ["kb_used", "kb_avail"].map(|name| number(&node[name]) << 10);
        table.row([
            osd.osd.to_string(),
            osd.host.clone(),
            human_bytes(used),
            human_bytes(free),
            state.join(","),
        ]);
        // Ceph gives bytes under these names.
        rows.push(json!({"id": osd.osd, "host name": osd.host, "kb used": used, "kb available": free, "state": state}));
    }
    (reply.json, reply.text) = (json!({"OSDs": rows}), table.render());
    Ok(())
}
