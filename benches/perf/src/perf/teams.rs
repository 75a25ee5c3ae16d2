//! `cargo xtask perf teams`: what ten policies and notifications cost small requests. The receiver
//! shares the machine, and a turn lasts until it has all events.

use super::Args;
use super::buckets::{Load, load, write_stores};
use super::endpoint::{Connection, Endpoint, serve};
use super::versus::mean_ratio;
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::Cluster;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

static RECEIVED: AtomicUsize = AtomicUsize::new(0);

fn receive(stream: TcpStream) -> Result<()> {
    let (mut stream, mut line, mut body) = (BufReader::new(stream), String::new(), Vec::new());
    while stream.read_line(&mut line)? > 0 {
        if let Some(length) = line.strip_prefix("content-length: ") {
            body.resize(length.trim().parse()?, 0);
        } else if line == "\r\n" {
            stream.read_exact(&mut body)?;
            RECEIVED
                .fetch_add(str::from_utf8(&body)?.matches("eventName").count(), Ordering::Relaxed);
            stream.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n")?;
        }
        line.clear();
    }
    Ok(())
}

fn ask(endpoint: &Endpoint, [method, path, query, body]: [&str; 4]) -> Result<String> {
    let (status, reply) = Connection::open(endpoint)?.ask(method, path, query, body.as_bytes())?;
    ensure!(status == 200, "{}", String::from_utf8_lossy(&reply));
    Ok(String::from_utf8(reply)?)
}

/// A user with ten policies, of which the last allows its requests.
fn user(account: &Endpoint) -> Result<Endpoint> {
    let iam =
        |query: &str| ask(account, ["POST", "/", &format!("Action={query}&UserName=bob"), ""]);
    iam("CreateUser")?;
    for number in 0..10 {
        let resource = format!("arn:aws:s3:::{}*/*", if number < 9 { "other" } else { "batch" });
        let outside = serde_json::json!({"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}});
        let policy = serde_json::json!({"Statement": [
            {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": resource},
            {"Effect": "Deny", "Action": "s3:*", "Resource": resource, "Condition": outside},
        ]});
        let escape = |c: char| {
            if c.is_ascii_alphanumeric() || c == '.' {
                c.to_string()
            } else {
                format!("%{:02X}", c as u8)
            }
        };
        let text = String::from_iter(policy.to_string().chars().map(escape));
        iam(&format!("PutUserPolicy&PolicyDocument={text}&PolicyName=p{number}"))?;
    }
    let made = iam("CreateAccessKey")?;
    let field = |name| made.split(['<', '>']).skip_while(|it| *it != name).nth(1).context(name);
    Endpoint::parse(
        "user",
        &format!(
            "http://{}:{}@{}",
            field("AccessKeyId")?,
            field("SecretAccessKey")?,
            account.address
        ),
    )
}

pub fn run(args: &Args) -> Result<()> {
    let mut cluster = Cluster::up(&["--size", "8G"])?;
    write_stores(&mut cluster)?;
    let ((gateway, account), listener) = (serve(&cluster)?, TcpListener::bind("127.0.0.1:0")?);
    let (user, address) = (user(&account)?, listener.local_addr()?);
    std::thread::spawn(move || {
        listener.incoming().flatten().for_each(|it| drop(std::thread::spawn(|| receive(it))))
    });
    let sides = [(&account, "plain"), (&user, "batch1"), (&user, "batch100")];
    for (_, name) in sides {
        ask(&account, ["PUT", &format!("/{name}"), "", ""])?;
        let Some(batch) = name.strip_prefix("batch") else { continue };
        cluster
            .line(&format!("s3 webhook add {name} http://{address} --user perf --batch {batch}"))?;
        let rules = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::{name}</Queue>\
             <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
        );
        ask(&account, ["PUT", &format!("/{name}"), "notification=", &rules])?;
    }
    let (limit, mut rates) =
        (Duration::from_secs_f64(args.seconds), vec![[[0.0; 2]; 3]; args.rounds]);
    for (round, rates) in rates.iter_mut().enumerate() {
        for at in (round..round + 3).map(|at| at % 3) {
            let (puts, began) = (AtomicUsize::new(0), Instant::now());
            RECEIVED.store(0, Ordering::Relaxed);
            load(sides[at], Load::Put(4096), round, &puts, limit)?;
            while at > 0 && RECEIVED.load(Ordering::Relaxed) < puts.load(Ordering::Relaxed) {
                ensure!(began.elapsed() < limit + Duration::from_secs(60), "events are missing");
                std::thread::sleep(Duration::from_millis(2));
            }
            let put = puts.load(Ordering::Relaxed) as f64 / began.elapsed().as_secs_f64();
            rates[at] = [put, load(sides[at], Load::Get(4096), round, &puts, limit)?.per_second];
        }
    }
    for (at, kind) in [(1, 0), (2, 0), (1, 1), (2, 1)] {
        let pairs = Vec::from_iter(rates.iter().map(|it| [it[at][kind], it[0][kind]]));
        let (ratio, error) = mean_ratio(&pairs);
        println!(
            "{} 4 KiB, {}: {ratio:.2} ± {error:.2} of {:.0}/s",
            ["PUT", "GET"][kind],
            sides[at].1,
            pairs[0][1]
        );
    }
    let status = std::fs::read_to_string(format!("/proc/{}/status", gateway.0.id()))?;
    println!(
        "The gateway's {}",
        status.lines().find(|line| line.starts_with("VmHWM")).unwrap_or_default()
    );
    Ok(())
}
